internal import MeshAPI

/// The key of a row: an `Int`, a `String`, or a ``KeyPair`` of keys. Numbers sort by value, and texts by code point.
///
/// Another type becomes a key by converting itself to the parts of one of those.
public protocol TableKey: Sendable {
    /// The kind of each part.
    static var partKinds: [TableKeyPart.Kind] { get }
    /// Its parts, the most significant first.
    var parts: [TableKeyPart] { get }
    /// Nil if the parts are not those of such a key.
    init?(parts: [TableKeyPart])
}

/// One part of a ``TableKey``.
public enum TableKeyPart: Hashable, Sendable {
    /// Whether a part is a number or a text.
    public enum Kind: String, Sendable {
        /// A whole number within 2^53.
        case integer
        /// A text.
        case string
    }

    /// A whole number within 2^53.
    case integer(Int)
    /// A text.
    case string(String)
}

/// A key of two parts, which sorts by the first and then by the second. Nest pairs for more parts.
public struct KeyPair<First: TableKey, Second: TableKey>: TableKey {
    /// The more significant part.
    public var first: First
    /// The less significant part.
    public var second: Second

    /// Creates a key.
    public init(_ first: First, _ second: Second) { (self.first, self.second) = (first, second) }

    public static var partKinds: [TableKeyPart.Kind] { First.partKinds + Second.partKinds }
    public var parts: [TableKeyPart] { self.first.parts + self.second.parts }

    public init?(parts: [TableKeyPart]) {
        let count = First.partKinds.count
        guard let first = First(parts: Array(parts.prefix(count))),
            let second = Second(parts: Array(parts.dropFirst(count)))
        else { return nil }
        self.init(first, second)
    }
}

extension KeyPair: Equatable where First: Equatable, Second: Equatable {}
extension KeyPair: Hashable where First: Hashable, Second: Hashable {}

extension Int: TableKey {
    public static var partKinds: [TableKeyPart.Kind] { [.integer] }
    public var parts: [TableKeyPart] { [.integer(self)] }

    public init?(parts: [TableKeyPart]) {
        guard parts.count == 1, case .integer(let number) = parts[0] else { return nil }
        self = number
    }
}

extension String: TableKey {
    public static var partKinds: [TableKeyPart.Kind] { [.string] }
    public var parts: [TableKeyPart] { [.string(self)] }

    public init?(parts: [TableKeyPart]) {
        guard parts.count == 1, case .string(let text) = parts[0] else { return nil }
        self = text
    }
}

extension TableKeyPart {
    private static let bytesMax = 512
    private static let integers = -(1 << 53 - 1)...(1 << 53 - 1)

    var kind: Kind { if case .integer = self { .integer } else { .string } }

    /// The JSON of a key or of its leading parts. A key usually comes from the message, so a wrong one is a refusal.
    static func json(of parts: [TableKeyPart], in table: String) throws(ActorRefusal) -> [ExactJSON] {
        var (json, bytes, isInRange) = ([ExactJSON](), 0, true)
        for part in parts {
            switch part {
            case .integer(let number):
                json.append(.integer(number))
                bytes += 8
                isInRange = isInRange && self.integers.contains(number)
            case .string(let text):
                json.append(.string(text))
                bytes += text.utf8.count
            }
        }
        guard bytes <= self.bytesMax, isInRange else {
            throw ActorRefusal(
                AgentError.Code.invalidInput.rawValue,
                "a key of the table '\(table)' has at most \(self.bytesMax) bytes, and its integers lie within 2^53")
        }
        return json
    }

    static func parts(of json: ExactJSON) -> [TableKeyPart] {
        (json.array ?? [json]).map { $0.integer.map(TableKeyPart.integer) ?? .string($0.text) }
    }
}
