/// Keeps a large value on the heap, and copies it on write. It takes one word, and allocates nothing for nil.
///
/// An async function's frame has room for each value that it handles, and a task keeps the memory of its deepest call.
/// So the size of a run's record counts many times for each run or stream that waits.
@propertyWrapper
package struct Boxed<Value: Boxable & Sendable>: Sendable {
    /// Unchecked: `value` changes only while one `Boxed` refers to it.
    ///
    /// It is not an indirect enum, since a generic one crashes Swift 6.3 in a `consuming` method of a type that has it.
    private final class Storage: @unchecked Sendable {
        var value: Value

        init(_ value: Value) { self.value = value }
    }

    private var storage: Storage?

    package init(wrappedValue: Value) { self.storage = wrappedValue.needsBox ? Storage(wrappedValue) : nil }

    package var wrappedValue: Value {
        _read {
            if let storage = self.storage {
                yield storage.value
            } else {
                yield Value.withoutBox
            }
        }
        set { self = Boxed(wrappedValue: newValue) }
        _modify {
            if !isKnownUniquelyReferenced(&self.storage) { self.storage = Storage(self.wrappedValue) }
            yield &self.storage!.value
            if !self.storage!.value.needsBox { self.storage = nil }
        }
    }
}

/// A type that `Boxed` can hold. Every optional is one, and other types need only name the protocol.
package protocol Boxable {
    /// The value whose `needsBox` is false.
    static var withoutBox: Self { get }

    var needsBox: Bool { get }
}

extension Boxable {
    package static var withoutBox: Self { preconditionFailure("every \(Self.self) has a box") }

    package var needsBox: Bool { true }
}

extension Optional: Boxable {
    package static var withoutBox: Wrapped? { nil }

    package var needsBox: Bool { self != nil }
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
        if let value = boxed.wrappedValue { try self.encode(value, forKey: key) }
    }
}
