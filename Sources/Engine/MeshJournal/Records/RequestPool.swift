package import MeshAPI
internal import MeshCore

/// The content of one run's requests to models, and of its steps' arguments. Each adds only what is new.
///
/// The lists of a request's body, and the pieces of its long texts, are chains: a list's id is the hash of its last item
/// and of the list before that item. So lists share their common start, and an item that moves is named by its hash.
/// Ids depend only on content, so the additions of steps can be loaded in any order.
package struct RequestPool: Sendable {
    /// Continues a list. A stored format, like `JournalEntry`.
    package struct Addition: Codable, Sendable {
        /// Has either a value that is new, or the id of a known one. Without both it is null.
        struct Item: Codable, Sendable {
            var value: JSONValue?
            var id: String?

            private enum CodingKeys: String, CodingKey { case value, id }
        }

        /// Nil at the start of a list.
        var after: String?
        var items: [Item]

        private enum CodingKeys: String, CodingKey { case after, items }
    }

    /// Part of a text.
    package enum Piece {
        case text(String)
        /// A message of the session, or a file of this size, which is stored elsewhere.
        case outside(id: String, size: Int?)
    }

    /// In a packed value, `{"$": [KIND, ...]}` stands for something else.
    private enum Mark: String {
        case list, text, single, outside
        /// An object that would look like a mark.
        case literal

        func with(_ arguments: JSONValue...) -> JSONValue { ["$": .array([.string(self.rawValue)] + arguments)] }

        static func of(_ value: JSONValue) -> (mark: Mark, argument: JSONValue, size: Int?)? {
            guard let parts = value["$"]?.array, parts.count > 1, let mark = Mark(rawValue: parts[0].text) else {
                return nil
            }
            return (mark, parts[1], parts.last?.integer)
        }
    }

    private typealias Entry = (id: String, value: JSONValue)

    /// Stands for what is gone.
    package static let gap = "[no longer stored]"
    /// A reference to a shorter value would save nothing.
    package static let sharedBytesMin = 64
    private static let pieceBytes = 512...4_096
    private static let innerListMin = (items: 4, bytes: 1_024)

    private var values: [String: JSONValue] = [:]
    private var lists: [String: (before: String?, item: String)] = [:]
    /// By the id of the value as it was sent.
    private var packed: [String: Entry] = [:]
    /// The list that each field of a body has had last. An agent's next request mostly continues it.
    private var latest: [String: (elements: [JSONValue], id: String)] = [:]
    private var additions: [Addition] = []
    /// About as many as it has been given.
    package private(set) var bytes = 0

    package init() {}

    package static func id(of bytes: [UInt8]) -> String { String(sipHash24(bytes, key: (0, 0)), radix: 36) }

    private static func id(after list: String?, _ item: String) -> String {
        self.id(of: Array("\(list ?? "") \(item)".utf8))
    }

    package mutating func load(_ additions: [Addition]) {
        for addition in additions {
            var list = addition.after
            for item in addition.items {
                let id = item.id ?? Self.id(of: JSON.encode(item.value ?? .null))
                if item.id == nil { self.values[id] = item.value ?? .null }
                list = self.link(id, after: list)
            }
        }
    }

    private mutating func link(_ item: String, after list: String?) -> String {
        let id = Self.id(after: list, item)
        self.lists[id] = (list, item)
        return id
    }

    // MARK: Writing

    /// Returns the packed body, and what the pool has lacked of it.
    package mutating func add(_ body: JSONObject, pieces: (String) -> [Piece]) -> (
        body: JSONValue, additions: [Addition]
    ) {
        var result = JSONObject()
        for (name, value) in body {
            if let elements = value.array, !elements.isEmpty {
                result[name] = self.list(of: elements, in: name, pieces)
            } else if value.json.utf8.count >= Self.sharedBytesMin {
                result[name] = self.list(.single, of: [self.entry(for: value, pieces)])
            } else {
                result[name] = self.pack(Secrets.redactor.redact(value), pieces)
            }
        }
        return (.object(result), exchange(&self.additions, with: []))
    }

    /// Returns what this pool has lacked of a body that `source` has packed.
    package mutating func add(_ body: JSONValue, from source: RequestPool) -> [Addition] {
        for value in body.object?.values ?? [] { self.copy(value, from: source) }
        return exchange(&self.additions, with: [])
    }

    private mutating func copy(_ value: JSONValue, from source: RequestPool) {
        guard let (mark, argument, _) = Mark.of(value) else {
            for inner in value.array ?? value.object?.values ?? [] { self.copy(inner, from: source) }
            return
        }
        guard mark != .outside, mark != .literal else { return }
        var list = argument.string
        var entries = [Entry]()
        while let id = list, self.lists[id] == nil, let cell = source.lists[id], let item = source.values[cell.item] {
            entries.append((cell.item, item))
            list = cell.before
        }
        for entry in entries where self.values[entry.id] == nil { self.copy(entry.value, from: source) }
        _ = self.append(entries.reversed(), after: list)
    }

    private mutating func entry(for value: JSONValue, _ pieces: (String) -> [Piece]) -> Entry {
        let bytes = JSON.encode(value)
        let id = Self.id(of: bytes)
        if let known = self.packed[id] { return known }
        self.bytes += bytes.count
        let entry = Self.entry(self.pack(Secrets.redactor.redact(value), pieces))
        self.packed[id] = entry
        return entry
    }

    private static func entry(_ packed: JSONValue) -> Entry { (self.id(of: JSON.encode(packed)), packed) }

    private mutating func pack(_ value: JSONValue, _ pieces: (String) -> [Piece]) -> JSONValue {
        switch value {
        case .array(let elements):
            // A list within an argument may grow from step to step too.
            guard elements.count >= Self.innerListMin.items, elements[0].object != nil || elements[0].string != nil,
                JSON.encode(value).count >= Self.innerListMin.bytes
            else { return .array(elements.map { self.pack($0, pieces) }) }
            return self.list(.list, of: elements.map { self.entry(for: $0, pieces) })
        case .object(let members):
            return Mark.of(value) == nil
                ? .object(members.mapValues { self.pack($0, pieces) }) : Mark.literal.with(value)
        case .string(let text) where text.utf8.count >= Self.sharedBytesMin:
            let parts = pieces(text).flatMap { piece -> [JSONValue] in
                switch piece {
                case .text(let text): Self.split(text).map(JSONValue.string)
                case .outside(let id, let size): [Mark.outside.with(.string(id), size.map(JSONValue.integer) ?? .null)]
                }
            }
            return parts.count == 1 ? parts[0] : self.list(.text, of: parts.map(Self.entry))
        default: return value
        }
    }

    /// The content decides where a piece ends, so a passage has the same pieces wherever a prompt quotes it.
    private static func split(_ text: String) -> [String] {
        guard text.utf8.count > 2 * self.pieceBytes.lowerBound else { return text.isEmpty ? [] : [text] }
        let bytes = Array(text.utf8)
        var pieces = [String]()
        var start = 0
        var index = 0
        var window = UInt32(0)
        while index < bytes.count {
            let byte = bytes[index]
            let length = index - start
            let isDue =
                length >= self.pieceBytes.upperBound || length >= self.pieceBytes.lowerBound && window >> 24 == 0
            if isDue, byte & 0xC0 != 0x80 {
                pieces.append(String(decoding: bytes[start..<index], as: UTF8.self))
                start = index
            }
            // It depends on the last 32 bytes.
            window = window << 1 &+ UInt32(byte) &* 0x9E37_79B1
            index += 1
        }
        return pieces + [String(decoding: bytes[start...], as: UTF8.self)]
    }

    /// Encodes and hashes only the elements that follow the field's latest list.
    private mutating func list(of elements: [JSONValue], in field: String, _ pieces: (String) -> [Piece]) -> JSONValue {
        let known = self.latest[field].flatMap { elements.starts(with: $0.elements, by: Self.isSame) ? $0 : nil }
        let entries = elements.dropFirst(known?.elements.count ?? 0).map { self.entry(for: $0, pieces) }
        let list = self.list(.list, of: entries, after: known?.id)
        self.latest[field] = Mark.of(list).map { (elements, $0.argument.text) }
        return list
    }

    /// Unlike `==`, this is true only for values with the same encoding.
    private static func isSame(_ one: JSONValue, _ other: JSONValue) -> Bool {
        switch (one, other) {
        case (.string(let one), .string(let other)): self.hasSameBytes(one, other)
        case (.array(let one), .array(let other)): one.elementsEqual(other, by: self.isSame)
        case (.object(let one), .object(let other)):
            one.elementsEqual(other) { self.hasSameBytes($0.key, $1.key) && self.isSame($0.value, $1.value) }
        default: JSON.encode(one) == JSON.encode(other)
        }
    }

    private static func hasSameBytes(_ one: String, _ other: String) -> Bool {
        one == other && (one.utf8Span.isKnownASCII || one.utf8.elementsEqual(other.utf8))
    }

    private mutating func list(_ mark: Mark, of entries: [Entry], after start: String? = nil) -> JSONValue {
        var list = start
        var rest = entries[...]
        while let first = rest.first, case let next = Self.id(after: list, first.id), self.lists[next] != nil,
            self.values[first.id] != nil
        {
            list = next
            rest = rest.dropFirst()
        }
        return mark.with(.string(self.append(Array(rest), after: list) ?? ""))
    }

    private mutating func append(_ entries: [Entry], after start: String?) -> String? {
        guard !entries.isEmpty else { return start }
        var list = start
        var addition = Addition(after: start, items: [])
        for entry in entries {
            let isKnown = self.values.updateValue(entry.value, forKey: entry.id) != nil
            addition.items.append(isKnown ? Addition.Item(id: entry.id) : Addition.Item(value: entry.value))
            list = self.link(entry.id, after: list)
        }
        self.additions.append(addition)
        return list
    }

    // MARK: Reading

    /// The body as it was sent.
    ///
    /// - Parameter outside: gets an id and a file's size. For a part that the pool lacks, it gets an empty id.
    package func restore(_ body: JSONValue, outside: (String, Int?) -> String) -> JSONValue {
        .object((body.object ?? [:]).mapValues { self.unpack($0, outside) })
    }

    private func unpack(_ value: JSONValue, _ outside: (String, Int?) -> String) -> JSONValue {
        guard let (mark, argument, size) = Mark.of(value) else {
            if let elements = value.array { return .array(elements.map { self.unpack($0, outside) }) }
            return value.object.map { .object($0.mapValues { self.unpack($0, outside) }) } ?? value
        }
        guard mark != .literal else { return argument }
        guard mark != .outside else { return .string(outside(argument.text, size)) }
        var list = argument.string
        var items = [JSONValue]()
        while let id = list {
            let cell = self.lists[id]
            let item = cell.flatMap { self.values[$0.item] }
            items.append(item.map { self.unpack($0, outside) } ?? .string(outside("", nil)))
            list = cell?.before
        }
        items.reverse()
        return mark == .list ? .array(items) : mark == .text ? .string(items.map(\.text).joined()) : items[0]
    }
}
