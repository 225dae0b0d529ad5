/// Keeps a large value on the heap, and copies it on write.
///
/// An async function's frame has room for each value that it handles, and a task keeps the memory of its deepest call.
/// So the size of a run's record counts many times for each run or stream that waits.
@propertyWrapper
package struct Boxed<Value: Sendable>: Sendable {
    /// Unchecked: `value` changes only while one `Boxed` refers to it.
    private final class Storage: @unchecked Sendable {
        var value: Value

        init(_ value: Value) { self.value = value }
    }

    private var storage: Storage

    package init(wrappedValue: Value) { self.storage = Storage(wrappedValue) }

    package var wrappedValue: Value {
        _read { yield self.storage.value }
        _modify {
            if !isKnownUniquelyReferenced(&self.storage) { self.storage = Storage(self.storage.value) }
            yield &self.storage.value
        }
    }
}

extension Boxed: Codable where Value: Codable {
    package init(from decoder: any Decoder) throws { self.init(wrappedValue: try Value(from: decoder)) }

    package func encode(to encoder: any Encoder) throws { try self.wrappedValue.encode(to: encoder) }
}

// As for a plain optional, nil has no key.
extension KeyedDecodingContainer {
    func decode<Value: Codable>(_: Boxed<Value?>.Type, forKey key: Key) throws -> Boxed<Value?> {
        Boxed(wrappedValue: try self.decodeIfPresent(Value.self, forKey: key))
    }
}

extension KeyedEncodingContainer {
    mutating func encode<Value: Codable>(_ boxed: Boxed<Value?>, forKey key: Key) throws {
        try self.encodeIfPresent(boxed.wrappedValue, forKey: key)
    }
}
