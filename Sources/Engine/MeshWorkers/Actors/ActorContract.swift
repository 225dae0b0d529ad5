public import MeshAPI
public import MeshCore
public import MeshMailboxes

/// What a worker declares of an actor beside its name and its path.
public struct ActorContract: Codable, Hashable, Sendable {
    public struct Method: Codable, Hashable, Sendable {
        public var name: String
        public var description: String?
        /// Of the object that has the arguments by name.
        public var inputSchema: JSONValue?
        public var outputSchema: JSONValue?
        public var readonly: Bool?
        /// Whether a browser's token may call it.
        public var browser: Bool?

        /// The method with the schema that its code declares, in place of the wider one that the node enforces.
        public var shown: Method {
            var shown = self
            shown.inputSchema = self.inputSchema?["x-declared"] ?? self.inputSchema
            return shown
        }

        private enum CodingKeys: String, CodingKey {
            case name, description, readonly, browser
            case inputSchema = "input_schema"
            case outputSchema = "output_schema"
        }
    }

    struct Retry: Codable, Hashable, Sendable {
        var attempts: Int?
        var first: UInt32?
        var max: UInt32?
        var factor: Double?

        private enum CodingKeys: String, CodingKey {
            case attempts, factor
            case first = "first_ms"
            case max = "max_ms"
        }
    }

    private static let timeoutDefault: UInt32 = 30_000
    private static let timeouts: ClosedRange<UInt32> = 1...86_400_000
    private static let methodsMax = 256

    public var description: String?
    public var version: String?
    /// See `UserTemplate`.
    package var user: String?
    public var methods: [Method]?
    public var tables: [DeclaredTable]?
    public var stateSchema: JSONValue?
    public var watchable: Bool?
    /// Whether the code has a migration. Nil if its SDK does not say.
    var migrates: Bool?
    /// The version before this one may go on with its states, despite the migration.
    var isRollbackSafe: Bool?
    /// How many of its newest events an actor keeps.
    var keptEvents: UInt32?
    var timeoutMilliseconds: UInt32?
    var retry: Retry?

    public init() {}

    /// The contract as a definition keeps it. `ActorVersions` remembers what it says of migrations.
    public var stored: ActorContract {
        var stored = self
        (stored.migrates, stored.isRollbackSafe) = (nil, nil)
        stored.tables = self.tables?.map { DeclaredTable(name: $0.name, key: $0.key, schema: $0.schema) }
        return stored
    }

    /// The limit of one turn.
    public var timeout: Duration? { self.turnMilliseconds.map { .milliseconds($0) } }

    var turnMilliseconds: UInt32? { self.timeoutMilliseconds ?? (self.methods == nil ? nil : Self.timeoutDefault) }

    /// Nil for a handler whose errors are not retried. The default makes 10 attempts in about 10 minutes.
    public var retryPolicy: RetryPolicy? {
        guard self.methods != nil || self.retry != nil else { return nil }
        let first = self.retry?.first ?? min(100, self.retry?.max ?? .max)
        // A factor out of range stays so, and is refused.
        let thousandths = Int(min(max(self.retry?.factor ?? 3, 0), 1_000) * 1_000)
        let backoff = Backoff(
            thousandths == 1_000 ? .constant : .exponential(thousandths: thousandths), first: .milliseconds(first),
            max: .milliseconds(self.retry?.max ?? max(first, 300_000)), jitter: 10)
        return RetryPolicy(faultsUpTo: self.retry?.attempts ?? 10, backoff: backoff)
    }

    var reads: [String]? { self.methods?.filter { $0.readonly == true }.map(\.name) }
    var methodSet: MethodSet? {
        var methods = self.reads.map(MethodSet.init)
        methods?.isPersonal = self.user != nil
        return methods
    }

    /// Nil if no method is open to browsers.
    package var browserMethods: [String]? {
        let names = self.methods?.filter { $0.browser == true }.map(\.name)
        return names == [] ? nil : names
    }

    package func isOpenToBrowsers(_ method: String) -> Bool {
        self.methods?.contains { $0.browser == true && $0.name.utf8.elementsEqual(method.utf8) } == true
    }

    public func check(of actor: String) throws(MeshError) {
        guard let complaint = self.complaint else { return }
        throw MeshError(.invalidArgument, "the actor '\(actor.prefix(64))': \(complaint)")
    }

    private var complaint: String? {
        let names = (self.methods ?? []).map(\.name)
        if let name = names.first(where: { !Self.isMethodName($0) }) {
            return "the method '\(name.prefix(64))' needs a name of up to 64 ASCII letters, digits and '_'"
        }
        if self.user != nil, self.methods == nil { return "only a class with methods can name its user" }
        if Set(names).count < names.count { return "two methods have the same name" }
        if let complaint = DeclaredTable.complaint(about: self.tables ?? []) { return complaint }
        if self.tables?.isEmpty == false, self.methods == nil { return "only an actor with methods can have tables" }
        if names.count > Self.methodsMax { return "it has more than \(Self.methodsMax) methods" }
        if !(1...128).contains(self.version?.utf8.count ?? 1) { return "its version must have 1 to 128 bytes" }
        if !Self.timeouts.contains(self.timeoutMilliseconds ?? 1) { return "its timeout must be 1 ms to 24 h" }
        guard StateChange.keptEventsRange.contains(self.keptEvents ?? 1) else {
            return "its kept_events must be from 1 to \(StateChange.keptEventsRange.upperBound)"
        }
        return self.retryPolicy?.complaint
    }

    private static func isMethodName(_ name: String) -> Bool {
        1...64 ~= name.utf8.count && name.first?.isNumber == false
            && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
    }

    private enum CodingKeys: String, CodingKey {
        case description, version, methods, watchable, retry, migrates
        case keptEvents = "kept_events"
        case isRollbackSafe = "safe_rollback"
        case user
        case stateSchema = "state_schema"
        case tables
        case timeoutMilliseconds = "timeout_ms"
    }
}
