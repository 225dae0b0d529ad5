/// An optional that takes one word, and keeps its value on the heap. For large fields that are usually nil.
///
/// An `async` function reserves room for every copy of a struct that it may make, and its task keeps that memory. So each
/// byte of a record or a step costs an open run dozens. Unlike `Boxed`, this allocates nothing for nil.
@propertyWrapper
package struct Rare<Value: Sendable>: Sendable {
    /// Not an indirect enum: a generic one crashes Swift 6.3 in a `consuming` method of a type that contains it.
    private final class Storage: Sendable {
        let value: Value

        init(_ value: Value) { self.value = value }
    }

    private let storage: Storage?

    package init(wrappedValue: Value?) { self.storage = wrappedValue.map(Storage.init) }

    package var wrappedValue: Value? {
        get { self.storage?.value }
        set { self = Rare(wrappedValue: newValue) }
    }
}

extension Rare: Codable where Value: Codable {
    package init(from decoder: any Decoder) throws { self.init(wrappedValue: try Value?(from: decoder)) }

    package func encode(to encoder: any Encoder) throws { try self.wrappedValue.encode(to: encoder) }
}

// As for a plain optional, nil has no key.
extension KeyedDecodingContainer {
    func decode<Value: Codable>(_: Rare<Value>.Type, forKey key: Key) throws -> Rare<Value> {
        Rare(wrappedValue: try self.decodeIfPresent(Value.self, forKey: key))
    }
}

extension KeyedEncodingContainer {
    mutating func encode<Value: Codable>(_ rare: Rare<Value>, forKey key: Key) throws {
        if let value = rare.wrappedValue { try self.encode(value, forKey: key) }
    }
}
