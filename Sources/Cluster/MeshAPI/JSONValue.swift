/// Any JSON value, with its numbers and the order of its keys as they were written.
///
/// Equality ignores both: `1.0` equals `1`. Strings are equal only if their bytes are. The library's users see
/// `Mesh.JSONValue` instead, which keeps neither digits nor order.
public enum JSONValue: Sendable {
    /// `null`.
    case null
    /// `true` or `false`.
    case bool(Bool)
    /// A whole number that fits an `Int`.
    case integer(Int)
    /// A number that was computed. A whole one is written without a fraction.
    case number(Double)
    /// A number that was read, other than a plain `Int`: `1.0`, `2.50`, `18446744073709551616`.
    case numeral(JSONNumber)
    /// A string.
    case string(String)
    /// An array.
    case array([JSONValue])
    /// An object.
    case object(JSONObject)

    /// An object with sorted keys.
    @_disfavoredOverload
    public static func object(_ members: [String: JSONValue]) -> JSONValue { .object(JSONObject(members)) }

    /// The member of an object; nil for any other value.
    public subscript(key: String) -> JSONValue? { self.object?[key] }

    /// Nil unless it is a Boolean.
    public var bool: Bool? { if case .bool(let value) = self { value } else { nil } }
    /// Nil unless it is a string.
    public var string: String? { if case .string(let value) = self { value } else { nil } }
    /// Nil unless it is an array.
    public var array: [JSONValue]? { if case .array(let value) = self { value } else { nil } }
    /// Nil unless it is an object.
    public var object: JSONObject? { if case .object(let value) = self { value } else { nil } }

    /// Nil unless it is a whole number that fits an `Int`, also if it was written as `1.0`.
    public var integer: Int? {
        switch self {
        case .integer(let value): value
        case .numeral(let number): number.integer(Int.self)
        default: nil
        }
    }

    /// A number of any kind.
    public var double: Double? {
        switch self {
        case .integer(let value): Double(value)
        case .number(let value): value
        case .numeral(let number): number.double
        default: nil
        }
    }

    /// Compact JSON. For a digest, use `canonical`.
    public var json: String { String(decoding: JSON.encode(self), as: UTF8.self) }
    /// A string as it is, and any other value as JSON.
    public var text: String { self.string ?? self.json }

    /// Like `text`, for a comparison with a text: `1.0` is `1`.
    public var plainText: String { self.integer.map(String.init) ?? self.text }

    /// JSON for digests: sorted keys, and each number as an `Int` or else as the nearest `Double`.
    ///
    /// Journals and ids contain digests of these bytes, so they must never change.
    public var canonical: String { String(decoding: JSONWriter(canonical: self).bytes, as: UTF8.self) }

    /// How many arrays and objects are nested at most.
    public var depth: Int {
        switch self {
        case .array(let elements): 1 + elements.reduce(0) { max($0, $1.depth) }
        case .object(let members): 1 + members.reduce(0) { max($0, $1.value.depth) }
        default: 0
        }
    }
}

extension JSONValue: Hashable {
    /// What numbers are compared by.
    private enum Quantity: Hashable {
        case whole(Int128)
        case digits(String)
        case double(Double)
    }

    private var quantity: Quantity? {
        if let integer { return .whole(Int128(integer)) }
        if case .numeral(let number) = self, number.isDigits {
            return Int128(number.text).map(Quantity.whole) ?? .digits(number.text)
        }
        return self.double.map { Int128(exactly: $0).map(Quantity.whole) ?? .double($0) }
    }

    public static func == (left: JSONValue, right: JSONValue) -> Bool {
        switch (left, right) {
        case (.null, .null): true
        case (.bool(let left), .bool(let right)): left == right
        case (.string(let left), .string(let right)): left.hasSameBytes(as: right)
        case (.array(let left), .array(let right)): left == right
        case (.object(let left), .object(let right)): left == right
        default: left.quantity.map { $0 == right.quantity } ?? false
        }
    }

    public func hash(into hasher: inout Hasher) {
        switch self {
        case .null: hasher.combine(0)
        case .bool(let value): hasher.combine(value)
        case .integer, .number, .numeral: hasher.combine(self.quantity)
        case .string(let value): hasher.combine(value)
        case .array(let value): hasher.combine(value)
        case .object(let value): hasher.combine(value)
        }
    }
}

/// Only `JSON.decode` and `JSON.encode` keep the order of keys and the digits of numbers.
extension JSONValue: Codable {
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if let own = decoder as? JSONDecoding {
            self = try own.decode(JSONValue.self)
        } else if container.decodeNil() {
            self = .null
        } else if let value = try? container.decode(String.self) {
            self = .string(value)
        } else if let value = try? container.decode([String: JSONValue].self) {
            self = .object(value)
        } else if let value = try? container.decode([JSONValue].self) {
            self = .array(value)
        } else if let value = try? container.decode(Bool.self) {
            self = .bool(value)
        } else if let value = try? container.decode(Int.self) {
            self = .integer(value)
        } else {
            self = .number(try container.decode(Double.self))
        }
    }

    public func encode(to encoder: any Encoder) throws {
        if let own = encoder as? JSONEncoding {
            own.single = .value(self)
            return
        }
        var container = encoder.singleValueContainer()
        switch self {
        case .null: try container.encodeNil()
        case .bool(let value): try container.encode(value)
        case .integer(let value): try container.encode(value)
        case .number(let value): try container.encode(value)
        case .numeral(let value): try container.encode(value.double)
        case .string(let value): try container.encode(value)
        case .array(let value): try container.encode(value)
        case .object(let value): try container.encode(value.dictionary)
        }
    }
}

extension JSONValue: ExpressibleByBooleanLiteral, ExpressibleByIntegerLiteral, ExpressibleByFloatLiteral,
    ExpressibleByStringInterpolation, ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral
{
    public init(booleanLiteral value: Bool) { self = .bool(value) }
    public init(integerLiteral value: Int) { self = .integer(value) }
    public init(floatLiteral value: Double) { self = .number(value) }
    public init(stringLiteral value: String) { self = .string(value) }
    public init(arrayLiteral elements: JSONValue...) { self = .array(elements) }

    /// Sorts the keys.
    public init(dictionaryLiteral members: (String, JSONValue)...) {
        self = .object(Dictionary(members) { _, last in last })
    }
}
