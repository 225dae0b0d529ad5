internal import MeshAPI
internal import MeshActors

/// What the package computes with. It keeps the order of keys and the digits of numbers, which needs other cases than
/// the ones that users of `JSONValue` switch over.
typealias ExactJSON = MeshAPI.JSONValue

/// Any JSON value.
public enum JSONValue: Hashable, Sendable {
    /// `null`.
    case null
    /// `true` or `false`.
    case bool(Bool)
    /// A whole number that fits an `Int`.
    case integer(Int)
    /// Any other number.
    case number(Double)
    /// A string.
    case string(String)
    /// An array.
    case array([JSONValue])
    /// An object. The order of its members is not kept.
    case object([String: JSONValue])

    /// The member of an object; nil for any other value.
    public subscript(key: String) -> JSONValue? { self.object?[key] }

    /// Nil unless it is a Boolean.
    public var bool: Bool? { if case .bool(let value) = self { value } else { nil } }
    /// Nil unless it is a whole number.
    public var integer: Int? { if case .integer(let value) = self { value } else { nil } }
    /// Nil unless it is a string.
    public var string: String? { if case .string(let value) = self { value } else { nil } }
    /// Nil unless it is an array.
    public var array: [JSONValue]? { if case .array(let value) = self { value } else { nil } }
    /// Nil unless it is an object.
    public var object: [String: JSONValue]? { if case .object(let value) = self { value } else { nil } }

    /// A number of either kind.
    public var double: Double? {
        switch self {
        case .integer(let value): Double(value)
        case .number(let value): value
        default: nil
        }
    }

    /// Compact JSON with sorted keys.
    public var json: String { self.exact.json }
    /// A string as it is, and any other value as JSON.
    public var text: String { self.string ?? self.json }

    /// How many arrays and objects are nested at most.
    public var depth: Int {
        switch self {
        case .array(let elements): 1 + (elements.map(\.depth).max() ?? 0)
        case .object(let members): 1 + (members.values.map(\.depth).max() ?? 0)
        default: 0
        }
    }
}

extension JSONValue {
    init(_ exact: ExactJSON) {
        self =
            switch exact {
            case .null: .null
            case .bool(let value): .bool(value)
            case .integer(let value): .integer(value)
            case .number(let value): .number(value)
            case .numeral(let number): exact.integer.map(JSONValue.integer) ?? .number(number.double)
            case .string(let value): .string(value)
            case .array(let elements): .array(elements.map(JSONValue.init))
            case .object(let members): .object(members.dictionary.mapValues(JSONValue.init))
            }
    }

    var exact: ExactJSON {
        switch self {
        case .null: .null
        case .bool(let value): .bool(value)
        case .integer(let value): .integer(value)
        case .number(let value): .number(value)
        case .string(let value): .string(value)
        case .array(let elements): .array(elements.map(\.exact))
        case .object(let members): .object(members.mapValues(\.exact))
        }
    }
}

/// JSON does not tell `.number(2)` from `.integer(2)`.
extension JSONValue: ComparedByForm {
    package var comparedForm: AnyHashable { self.exact }
}

extension JSONValue: Codable {
    public init(from decoder: any Decoder) throws { self.init(try ExactJSON(from: decoder)) }
    public func encode(to encoder: any Encoder) throws { try self.exact.encode(to: encoder) }
}

extension JSONValue: ExpressibleByBooleanLiteral, ExpressibleByIntegerLiteral, ExpressibleByFloatLiteral,
    ExpressibleByStringInterpolation, ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral
{
    public init(booleanLiteral value: Bool) { self = .bool(value) }
    public init(integerLiteral value: Int) { self = .integer(value) }
    public init(floatLiteral value: Double) { self = .number(value) }
    public init(stringLiteral value: String) { self = .string(value) }
    public init(arrayLiteral elements: JSONValue...) { self = .array(elements) }

    public init(dictionaryLiteral members: (String, JSONValue)...) {
        self = .object(Dictionary(members) { _, last in last })
    }
}
