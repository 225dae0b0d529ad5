internal import MeshAPI
internal import MeshActors

/// The declaration of a table. Each path of the actor has its own rows, which are ordered by key and commit with its turns.
///
/// ```swift
/// struct Conversation: TypedActor {
///     static let messages = ActorTable<Int, Message>("messages")
///     static let tables: [any AnyActorTable] = [messages]
/// }
///
/// try context[Conversation.messages].put(7, message)
/// ```
public struct ActorTable<Key: TableKey, Value: Codable & Sendable>: AnyActorTable {
    /// Converts the value of a row that an older version has stored.
    public typealias Migration = @Sendable (_ value: inout JSONValue, _ version: String?) throws -> Void

    /// Its stored name.
    public let name: String
    let migrate: Migration?

    /// - Parameters:
    ///   - name: up to 64 ASCII letters, digits and `_`.
    ///   - migrate: runs whenever a row of an older version is read. The stored row stays as it is.
    public init(_ name: String, migrate: Migration? = nil) { (self.name, self.migrate) = (name, migrate) }

    /// Whether it converts the rows of older versions.
    public var migrates: Bool { self.migrate != nil }

    /// The type of its keys.
    public var keyType: any TableKey.Type { Key.self }
    /// The type of its values.
    public var valueType: any Decodable.Type { Value.self }
}

/// An ``ActorTable`` with any types of keys and values.
public protocol AnyActorTable: Sendable {
    /// Its stored name.
    var name: String { get }
    /// The type of its keys.
    var keyType: any TableKey.Type { get }
    /// The type of its values.
    var valueType: any Decodable.Type { get }
    /// Whether it converts the rows of older versions.
    var migrates: Bool { get }
}

extension AnyActorTable {
    /// Its element of `tables` in the actor's contract. The node checks the name.
    var contract: ExactJSON {
        let kinds = self.keyType.partKinds.map { ExactJSON.string($0.rawValue) }
        var contract: Frame = [
            "name": .string(self.name), "key": kinds.count == 1 ? kinds[0] : .array(kinds),
            "schema": DerivedSchema.ofRow(self.valueType),
        ]
        contract["migrates"] = self.migrates ? true : nil
        return .object(contract)
    }
}

extension TypedActorContext {
    /// The rows of one of the actor's `tables`, as this turn sees them.
    public subscript<Key, Value>(table: ActorTable<Key, Value>) -> TableRows<Key, Value> {
        let isDeclared = Actor.tables.contains { $0.name == table.name && $0 is ActorTable<Key, Value> }
        return TableRows(table: table, isDeclared: isDeclared, turn: self.rows)
    }
}
