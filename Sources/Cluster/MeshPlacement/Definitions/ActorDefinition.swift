public import MeshCapabilities
public import MeshCore
public import MeshMailboxes
public import MeshMembership

/// What an operator applied: which paths exist and what answers there.
public struct ActorDefinition: Hashable, Sendable {
    public struct Exec: Hashable, Sendable {
        /// The variable of `environment` that names the directory of the definition's file, if the command needs it.
        /// As a variable, it needs no change of the format, so nodes of every version can store it.
        public static let originVariable = "MESHNODE_DEFINITION_DIR"

        /// Program and arguments; looked up in PATH, run in `directory`.
        public var command: [String]
        /// The time limit for one message. A process that exceeds it is killed and restarted.
        public var timeout: Duration
        /// Added to the daemon's environment, sorted by name.
        public var environment: [Label]
        /// Where it runs; nil is the daemon's working directory.
        public var directory: String?

        public init(
            command: [String], timeout: Duration = .seconds(30), environment: [Label] = [], directory: String? = nil
        ) {
            self.command = command
            self.timeout = timeout
            self.environment = environment
            self.directory = directory
        }

        /// Where relative paths of the command are looked up if the daemon's working directory lacks them.
        public var origin: String? { self.environment.first { $0.key == Self.originVariable }?.value }
    }

    public enum Handler: Hashable, Sendable {
        case exec(Exec)
        /// A kind that a layer above the mesh provides. The mesh stores `spec` and never reads it.
        case named(kind: String, spec: [UInt8])
    }

    public static let mailboxLimitDefault = ActorKind.mailboxLimitDefault

    /// `metadata.name`: `[a-z0-9]([a-z0-9-]*[a-z0-9])?`, at most 63 bytes, unique per mesh. A definition of another
    /// kind than Actor has a prefixed key instead, such as `agent/nlp.summarizer`.
    public var name: String
    public var path: PathPattern
    public var handler: Handler
    /// Messages waiting; past it a sender gets `overloaded`.
    public var mailboxLimit: Int
    /// What becomes of a message whose turn failed; nil is `RetryPolicy.standard`.
    public var retry: RetryPolicy?
    /// Which members may host it, and which rather than others.
    public var placement: ActorPlacement
    /// The YAML document, as it was applied.
    public var source: String

    public init(
        name: String, path: PathPattern, handler: Handler, mailboxLimit: Int = Self.mailboxLimitDefault,
        retry: RetryPolicy? = nil, placement: ActorPlacement = ActorPlacement(), source: String
    ) {
        self.name = name
        self.path = path
        self.handler = handler
        self.mailboxLimit = mailboxLimit
        self.retry = retry
        self.placement = placement
        self.source = source
    }

    /// Sets `Exec.origin`, unless the definition has one or names its working directory.
    public func withOrigin(_ origin: String?) -> ActorDefinition {
        guard let origin, case .exec(var exec) = self.handler, exec.directory == nil, exec.origin == nil else {
            return self
        }
        exec.environment = (exec.environment + [Label(Exec.originVariable, origin)]).sorted()
        var definition = self
        definition.handler = .exec(exec)
        return definition
    }
}
