/// The members of one JSON object, taken one after the other by who knows them. What is left at the end is a mistake: a
/// member that is spelled wrong must not be passed over.
public struct JSONFields {
    public struct Mistake: Error, Hashable, Sendable, CustomStringConvertible {
        public var description: String

        public init(_ description: String) { self.description = description }
    }

    private let text: [UInt8]
    /// What it is, as a mistake in it is told.
    private let name: String
    private var members: [String: Range<Int>]

    public init(_ text: [UInt8], of name: String) throws(Mistake) {
        guard let members = jsonMembers(of: text) else { throw Mistake("\(name) is not an object") }
        self.text = text
        self.name = name
        self.members = members
    }

    /// From now on a member that is `null` counts as absent.
    public mutating func dropNulls() {
        self.members = self.members.filter { [text] in text[$0.value].first != UInt8(ascii: "n") }
    }

    /// As it was written, without the space around it; nil if it is not there.
    public mutating func value(_ key: String) -> [UInt8]? {
        guard let range = self.members.removeValue(forKey: key) else { return nil }
        var value = self.text[range]
        while let last = value.last, [0x20, 0x0A, 0x0D, 0x09].contains(last) { value.removeLast() }
        return Array(value)
    }

    /// A string without control characters.
    public mutating func string(_ key: String, bytesMax: Int) throws(Mistake) -> String? {
        guard let value = self.value(key) else { return nil }
        guard let string = jsonString(value), string.utf8.count <= bytesMax else {
            throw self.mistake(key, "a string of up to \(bytesMax) bytes, without control characters")
        }
        return string
    }

    public mutating func number(_ key: String, in range: ClosedRange<UInt64>) throws(Mistake) -> UInt64? {
        guard let value = self.value(key) else { return nil }
        let digits = String(decoding: value, as: UTF8.self)
        guard digits.utf8.allSatisfy({ UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }), let number = UInt64(digits),
            range.contains(number)
        else { throw self.mistake(key, "a whole number from \(range.lowerBound) to \(range.upperBound)") }
        return number
    }

    public mutating func flag(_ key: String, default absent: Bool = false) throws(Mistake) -> Bool {
        switch self.value(key).map({ String(decoding: $0, as: UTF8.self) }) {
        case "true": return true
        case "false": return false
        case nil: return absent
        default: throw self.mistake(key, "true or false")
        }
    }

    public func end() throws(Mistake) {
        guard let unknown = self.members.keys.min() else { return }
        throw Mistake("\(self.name) has an unknown member '\(clipped(unknown, toBytes: 64))'")
    }

    private func mistake(_ key: String, _ what: String) -> Mistake { Mistake("\(key) of \(self.name) is \(what)") }
}

/// What a JSON string means; nil if it is none, or has control characters or half a surrogate pair in it.
private func jsonString(_ text: [UInt8]) -> String? {
    guard text.first == UInt8(ascii: "\""), let canonical = try? canonicalJSON(text) else { return nil }
    var bytes: [UInt8] = []
    var isEscaped = false
    for byte in canonical.dropFirst().dropLast() {
        if !isEscaped, byte == UInt8(ascii: "\\") {
            isEscaped = true
            continue
        }
        // In the one spelling of a string only these two are escaped otherwise.
        if isEscaped, byte == UInt8(ascii: "u") { return nil }
        isEscaped = false
        bytes.append(byte)
    }
    return String(decoding: bytes, as: UTF8.self)
}
