internal import Logging
internal import MeshAPI
internal import MeshActors

/// One active path of an actor.
protocol Activation: Sendable {
    /// Whether the last answer was a fault, after which the turns that were sent ahead of it must not run.
    var hasFaulted: Bool { get }
    /// Whether it takes no further turn.
    var hasEnded: Bool { get }

    /// Executes a `turn` frame, and returns the `answer` frame. It throws only if it cannot read the frame.
    mutating func answer(turn frame: [UInt8]) async throws -> [UInt8]
}

/// A virtual or a typed actor as a worker serves it.
struct ServedActor: Sendable {
    /// In `hello` and `welcome`: methods, turn policies, callbacks, and the links between actors and runs.
    static let feature = "actor_methods"
    /// In `welcome`: tables, users, events and methods for browsers.
    static let tablesFeature = "actor_tables"
    static let keptEventsDefault = 1_000

    let name: String
    /// Its element of `actors` in `hello`.
    let contract: Frame
    private let makeActivation: @Sendable (_ path: String, NewerVersions, ActivationLink) throws -> any Activation

    /// Whether it declares something that a node without `tablesFeature` would ignore.
    var needsTables: Bool {
        ["tables", "user", "kept_events"].contains { self.contract[$0] != nil }
            || self.contract["methods"]?.array?.contains { $0["browser"] != nil } == true
    }

    func activate(_ path: String, _ newerVersions: NewerVersions, link: ActivationLink = ActivationLink()) throws
        -> any Activation
    {
        try self.makeActivation(path, newerVersions, link)
    }

    init(virtual actor: AnyVirtualActor) throws {
        self.name = actor.name
        self.contract = try Self.contract(actor.name, actor.path, actor.mailboxLimit, actor.turnPolicy)
        self.makeActivation = { path, _, _ in VirtualWorkerActivation(activation: try actor.activate(path: path)) }
    }

    init<Actor: TypedActor>(typed actor: Actor) throws {
        let (pattern, table) = (try PathPattern(Actor.path), try MethodTable<Actor>())
        let state = Actor.initialState
        let initial = try fields(of: state)
        let read: Actor.State = try decodeState([:], over: initial)
        try readBack(state, as: "the state of \(Actor.name)") { _ in read }
        guard !Actor.isRollbackSafe || !Actor.version.isEmpty else {
            throw ActorError(.invalidArgument, path: Actor.path, "isRollbackSafe needs a version")
        }
        var contract = try Self.contract(Actor.name, Actor.path, Actor.mailboxLimit, Actor.turnPolicy)
        contract["methods"] = table.contract
        contract["state_schema"] = DerivedSchema.ofState(Actor.State.self, initial: initial)
        contract["migrates"] = .bool(Actor.migrates)
        contract["safe_rollback"] = Actor.isRollbackSafe ? true : nil
        contract["description"] = Actor.description.isEmpty ? nil : .string(Actor.description)
        contract["version"] = Actor.version.isEmpty ? nil : .string(Actor.version)
        contract["watchable"] = .bool(Actor.isWatchable)
        contract["tables"] = Actor.tables.isEmpty ? nil : .array(Actor.tables.map(\.contract))
        contract["user"] = Actor.user.isEmpty ? nil : .string(Actor.user)
        contract["kept_events"] = Actor.keptEvents == Self.keptEventsDefault ? nil : .integer(Actor.keptEvents)
        self.name = Actor.name
        self.contract = contract
        let largeFields = LargeFields()
        self.makeActivation = { path, newerVersions, link in
            guard let keys = pattern.keys(of: path) else {
                throw ActorError(.notFound, path: path, "the path does not match \(Actor.path)")
            }
            return TypedActivation(
                actor: actor, table: table, path: path, keys: keys, newerVersions: newerVersions, link: link,
                largeFields: largeFields)
        }
    }

    /// The node checks the policy's narrower limits.
    private static func contract(_ name: String, _ path: String, _ mailboxLimit: Int, _ policy: TurnPolicy) throws
        -> Frame
    {
        var contract: Frame = ["name": .string(name), "path": .string(path), "mailbox_limit": .integer(mailboxLimit)]
        if let timeout = policy.timeout {
            contract["timeout_ms"] = .integer(try timeout.milliseconds(at: path, "the timeout of a turn"))
        }
        if let retry = policy.retry {
            contract["retry"] = [
                "attempts": .integer(retry.attempts), "factor": .number(retry.factor),
                "first_ms": .integer(try retry.delay.milliseconds(at: path, "the delay of a retry")),
                "max_ms": .integer(try retry.maxDelay.milliseconds(at: path, "the maxDelay of a retry")),
            ]
        }
        return contract
    }
}
