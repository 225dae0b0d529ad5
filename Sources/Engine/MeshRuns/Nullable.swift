/// An optional that is encoded as `null` instead of being left out.
@propertyWrapper
public struct Nullable<Value: Codable & Sendable>: Codable, Sendable {
    /// The optional.
    public var wrappedValue: Value?

    /// Wraps an optional.
    public init(wrappedValue: Value?) { self.wrappedValue = wrappedValue }
    /// Decodes the value or `null`.
    public init(from decoder: any Decoder) throws { self.wrappedValue = try Value?(from: decoder) }
    /// Encodes the value or `null`.
    public func encode(to encoder: any Encoder) throws { try self.wrappedValue.encode(to: encoder) }
}

extension KeyedDecodingContainer {
    /// Reads a missing key as null, because a stored record may be older than the field.
    package func decode<Value>(_ type: Nullable<Value>.Type, forKey key: Key) throws -> Nullable<Value> {
        Nullable(wrappedValue: try self.decodeIfPresent(Value.self, forKey: key))
    }
}
