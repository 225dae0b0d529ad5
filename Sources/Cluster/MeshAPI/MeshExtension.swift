public import MeshCapabilities
public import MeshCore
public import MeshMailboxes
public import MeshPlacement

/// Actors and services that a layer above the mesh adds to a node.
public struct MeshExtension: Sendable {
    public var handlers: [HandlerKind]
    public var services: [any MeshService]
    /// Counts work outside of turns that a drain or a shutdown of the node waits for.
    public var workInProgress: (@Sendable () -> Int)?

    public init(handlers: [HandlerKind] = [], services: [any MeshService] = []) {
        self.handlers = handlers
        self.services = services
    }
}

/// A named kind of actor. It serves the paths below `/meshnode/{name}/`. A hosted kind also serves the paths of Actor
/// definitions whose handler has this name.
public struct HandlerKind: Sendable {
    public enum Execution: Sendable {
        /// Turns run on the partition's leader, and take one log entry each.
        case inline(any InlineActor)
        /// Turns run on any member that qualifies, and continue there when the partition's leader changes. They have
        /// no time limit. A node holds `activationsMax` of them, which do not count against the limit on programs.
        case hosted(
            any ActorHandlers, activationsMax: Int, placement: @Sendable (ActorPath) -> ActorPlacement)
        /// Like `hosted`, for turns that run outside of the node.
        case relayed(any TurnRunners, activationsMax: Int)
    }

    public var name: String
    public var execution: Execution
    public var mailboxLimit: Int
    /// An activation without messages ends after this time.
    public var idleTimeout: Duration
    public var retry = RetryPolicy.standard
    /// Nil for an actor without methods. It is asked for each call, so it must be quick.
    public var methods: @Sendable (ActorDefinition) -> MethodSet? = { _ in nil }

    public init(
        name: String, execution: Execution, mailboxLimit: Int = ActorDefinition.mailboxLimitDefault,
        idleTimeout: Duration = .seconds(300)
    ) {
        self.name = name
        self.execution = execution
        self.mailboxLimit = mailboxLimit
        self.idleTimeout = idleTimeout
    }
}

/// An actor whose turn is a short, pure function of the message, the time and the state.
public protocol InlineActor: Sendable {
    /// A turn that throws changes nothing, and the error is its answer. `wall` is in milliseconds since 1970.
    func turn(
        _ envelope: Envelope, path: ActorPath, at wall: UInt64, state: inout ActorState
    ) throws(MeshError) -> TurnAnswer
    /// Whether a call with this body changes nothing in any state, so that it needs no log entry.
    func onlyReads(_ body: [UInt8]) -> Bool
    /// Asked only while the node is low on disk or memory.
    func demand(of body: [UInt8]) -> MessageDemand
}

extension InlineActor {
    public func demand(of body: [UInt8]) -> MessageDemand { self.onlyReads(body) ? .nothing : .newWork }
}

/// A part of a node that other nodes reach by name. Nothing that it receives is logged or stored.
public protocol MeshService: Sendable {
    var name: String { get }
    /// Answers `MeshClient.request`. It may wait; the task is cancelled when the request's timeout has passed.
    func answer(_ request: [UInt8]) async -> [UInt8]
    /// Receives a `Notice`. It must return at once, and must not call into the mesh.
    func receive(notice: [UInt8])
}

/// A small message to a service on one node, sent after the turn that made it has committed. It may be lost.
public struct Notice: Hashable, Sendable {
    public var node: NodeID
    public var service: String
    public var body: [UInt8]

    public init(to node: NodeID, service: String, body: [UInt8]) {
        self.node = node
        self.service = service
        self.body = body
    }
}
