/// A large optional that is usually nil, and then takes one word.
@propertyWrapper public struct Indirect<Value: Sendable>: Sendable {
    @usableFromInline enum Storage: Sendable {
        case absent
        indirect case present(Value)
    }

    @usableFromInline var storage: Storage

    @inlinable public init(wrappedValue: Value?) { self.storage = wrappedValue.map { .present($0) } ?? .absent }

    @inlinable public var wrappedValue: Value? {
        get { if case .present(let value) = self.storage { value } else { nil } }
        set { self = Indirect(wrappedValue: newValue) }
    }
}
