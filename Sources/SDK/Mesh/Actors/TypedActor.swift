public import MeshActors

/// What a caller must know of an actor. Conform to it directly for an actor that is written in another language.
///
/// ```swift
/// enum Stock: ActorInterface { static let path = "/stock/{item}" }
/// struct Take: ActorCall { typealias Actor = Stock; typealias Reply = Int; var count: Int }
/// ```
public protocol ActorInterface: SendableMetatype {
    /// The pattern of its paths: literal segments and `{placeholders}`.
    static var path: String { get }
}

extension ActorInterface {
    /// Returns the path with one key for each placeholder, percent-encoded.
    public static func path(for keys: [String]) throws(ActorError) -> String {
        try PathPattern(self.path).path(for: keys)
    }
}

/// An actor on a mesh with methods and a typed state. Each path that matches its pattern has a state of its own.
///
/// ```swift
/// struct Account: TypedActor {
///     struct Wallet: Codable { var balance = 0 }
///
///     static let path = "/accounts/{user}"
///     static let initialState = Wallet()
///     static let methods = [Credit.self]
/// }
/// ```
///
/// The value itself holds only what all paths share, such as clients and settings. A ``MeshWorker`` serves it.
public protocol TypedActor: ActorInterface, Sendable {
    /// What is stored for each path. Each of its fields is one stored key, and other stored keys are kept.
    associatedtype State: Codable & Sendable
    /// A list of types that conform to ``ActorMethod``.
    associatedtype Methods: Sequence
    /// A list of types that conform to ``ActorMethod``.
    associatedtype PrivateMethods: Sequence = [any ActorMethod.Type]
    /// What `migrate` returns, which tells whether the actor has one. It is inferred.
    associatedtype Migration = NoMigration
    /// The context of this type of actor.
    typealias Context = TypedActorContext<Self>

    /// The state of a new path. It also gives the value of each field that is not stored.
    static var initialState: State { get }
    /// The methods that clients, runs and other actors may call.
    static var methods: Methods { get }
    /// The methods that only its own timers and callbacks call. They are not listed to the mesh.
    static var privateMethods: PrivateMethods { get }
    /// The name of its definition. The default for `ShoppingCart` is `shopping-cart`.
    static var name: String { get }
    /// What the actor is, for people and models.
    static var description: String { get }
    /// The version of its code, or an empty text. Actors move to the newest version between turns.
    static var version: String { get }
    /// Whether the version before this one may go on with the states that this one has migrated, after a rollback.
    static var isRollbackSafe: Bool { get }
    /// The time limit of a turn, and its retries.
    static var turnPolicy: TurnPolicy { get }
    /// Whether everyone who may call the actor may also watch its state. Otherwise only an admin may.
    static var isWatchable: Bool { get }
    /// How many messages may wait for one path.
    static var mailboxLimit: Int { get }
    /// Its tables, each an ``ActorTable``.
    static var tables: [any AnyActorTable] { get }
    /// The end user of a path, from its placeholders, such as `{tenant}/{customer}`. Erasing that user erases the actor.
    static var user: String { get }
    /// How many of its newest events are kept for listeners that resume, from 1 to 100,000.
    static var keptEvents: Int { get }

    /// Converts the keys that an older version has stored. The result commits with the first turn on this version.
    @discardableResult
    func migrate(_ state: inout [String: JSONValue], from version: String?) throws -> Migration
    /// Handles a message that calls no method, such as one that was sent before the actor had methods.
    func receive(_ body: JSONValue, context: inout TypedActorContext<Self>) async throws -> JSONValue
}

/// Marks a ``TypedActor`` that has no `migrate` of its own.
public struct NoMigration: Sendable {}

extension TypedActor {
    /// None.
    public static var privateMethods: [any ActorMethod.Type] { [] }
    /// The type's name in lower case, with hyphens between its words.
    public static var name: String { definitionName(of: Self.self) }
    /// An empty text.
    public static var description: String { "" }
    /// No version.
    public static var version: String { "" }
    /// False.
    public static var isRollbackSafe: Bool { false }
    /// 30 s for a turn, and ten tries.
    public static var turnPolicy: TurnPolicy { TurnPolicy() }
    /// False.
    public static var isWatchable: Bool { false }
    /// 10,000 messages.
    public static var mailboxLimit: Int { 10_000 }
    /// None.
    public static var tables: [any AnyActorTable] { [] }
    /// No user.
    public static var user: String { "" }
    /// 1,000 events.
    public static var keptEvents: Int { ServedActor.keptEventsDefault }

    /// Changes nothing.
    @discardableResult
    public func migrate(_ state: inout [String: JSONValue], from version: String?) throws -> NoMigration {
        NoMigration()
    }

    static var migrates: Bool { Migration.self != NoMigration.self }

    /// Refuses the message with `unknown_method`.
    public func receive(_ body: JSONValue, context: inout TypedActorContext<Self>) async throws -> JSONValue {
        throw context.table.refusal("the message calls no method of \(Self.name)")
    }
}
