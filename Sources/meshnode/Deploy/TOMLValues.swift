/// The values of a TOML file as texts, each with the keys that lead to it. An element's key is its index.
///
/// It keeps escapes as they are written, and reports no mistakes. The installer on the nodes does that.
struct TOMLValues {
    private static let depthMax = 32

    private(set) var all: [(keys: [String], text: String)] = []
    private var rest: ArraySlice<UInt8>
    /// The index of the latest element of each array of tables.
    private var latest: [[String]: Int] = [:]

    init(_ text: String) {
        self.rest = Array(text.trimmingPrefix("\u{FEFF}").utf8)[...]
        var table: [String] = []
        while self.skipSpace() {
            if self.take("[[") {
                table = self.header(addsElement: true)
            } else if self.take("[") {
                table = self.header(addsElement: false)
            } else {
                self.pair(in: table)
            }
            self.rest = self.rest.drop { $0 != 0x0A }
        }
    }

    /// The values at or below a dotted path, with the rest of their keys.
    func below(_ path: String) -> [(keys: [String], text: String)] {
        let prefix = path.split(separator: ".").map(String.init)
        return self.all.filter { $0.keys.starts(with: prefix) }.map { (Array($0.keys[prefix.count...]), $0.text) }
    }

    func texts(_ path: String) -> [String] { self.below(path).map(\.text) }

    /// After `[[a]]`, the header `[a.b]` names a table within the latest element of `a`.
    private mutating func header(addsElement: Bool) -> [String] {
        let keys = self.keys().prefix(Self.depthMax)
        var table: [String] = []
        for (number, key) in zip(1..., keys) {
            table.append(key)
            if addsElement, number == keys.count { self.latest[table, default: -1] += 1 }
            if let index = self.latest[table] { table.append(String(index)) }
        }
        return table
    }

    private mutating func pair(in table: [String]) {
        let keys = self.keys()
        if self.take("=") { self.value(at: table + keys) }
    }

    private mutating func value(at keys: [String]) {
        guard self.skipSpace(), keys.count < Self.depthMax else { return }
        let isArray = self.take("[")
        guard isArray || self.take("{") else {
            let text = self.word(until: ",]}#")
            return self.all.append((keys, text))
        }
        var index = 0
        while self.skipSpace(), !self.take(isArray ? "]" : "}") {
            let before = self.rest.count
            if isArray { self.value(at: keys + [String(index)]) } else { self.pair(in: keys) }
            index += 1
            guard self.skipSpace(), self.take(",") || self.rest.count < before else { return }
        }
    }

    private mutating func keys() -> [String] {
        var keys: [String] = []
        while self.skipSpace() {
            keys.append(self.word(until: ".=]"))
            self.rest = self.rest.drop { $0 == 0x20 || $0 == 0x09 }
            if !self.take(".") { break }
        }
        return keys
    }

    /// A quoted string, or the text up to a space or one of `ends`.
    private mutating func word(until ends: String) -> String {
        var bytes: [UInt8] = []
        if let quote = ["\"\"\"", "'''", "\"", "'"].first(where: { self.rest.starts(with: $0.utf8) }) {
            self.rest = self.rest.dropFirst(quote.utf8.count)
            while !self.take(quote), let byte = self.rest.popFirst() {
                bytes.append(byte)
                if byte == UInt8(ascii: "\\"), quote.hasPrefix("\""), let next = self.rest.popFirst() {
                    bytes.append(next)
                }
            }
            // A string of several lines may end in quotes of its own.
            while quote.count == 3, self.take(String(quote.prefix(1))) { bytes += quote.utf8.prefix(1) }
        } else {
            bytes = Array(self.rest.prefix { $0 > 0x20 && !ends.utf8.contains($0) })
            self.rest = self.rest.dropFirst(bytes.count)
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    private mutating func take(_ text: String) -> Bool {
        guard self.rest.starts(with: text.utf8) else { return false }
        self.rest = self.rest.dropFirst(text.utf8.count)
        return true
    }

    /// Also skips comments. Returns false at the end of the file.
    private mutating func skipSpace() -> Bool {
        self.rest = self.rest.drop { $0 <= 0x20 }
        while self.take("#") { self.rest = self.rest.drop { $0 != 0x0A }.drop { $0 <= 0x20 } }
        return !self.rest.isEmpty
    }
}
