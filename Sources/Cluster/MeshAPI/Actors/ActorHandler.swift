public import MeshCore
public import MeshMailboxes
public import MeshPlacement

/// Runs the turns of one activation, one at a time.
public protocol ActorHandler: Sendable {
    /// Runs one turn and returns what it answers. That, and what `state` holds afterwards, is committed together with the
    /// consumption of the message; a turn that throws changes nothing.
    func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure) -> TurnAnswer
    /// Runs one turn of a handler that derives idempotency keys from `messageTry`. The default ignores it.
    func handle(
        _ envelope: Envelope, as messageTry: MessageTry?, path: ActorPath, state: inout ActorState
    ) async throws(TurnFailure) -> TurnAnswer
    /// Returns when the handler can take no more messages, at once if it cannot already, or when the task is cancelled: a
    /// program can end while nobody has a message for it.
    func untilGone() async
}

extension ActorHandler {
    public func handle(
        _ envelope: Envelope, as messageTry: MessageTry?, path: ActorPath, state: inout ActorState
    ) async throws(TurnFailure) -> TurnAnswer {
        try await self.handle(envelope, path: path, state: &state)
    }
}

/// Makes handlers out of definitions.
public protocol ActorHandlers: Sendable {
    /// Starts a handler, lends it to `turns`, and has taken it down when this returns, also when the task is cancelled.
    func withHandler(
        for path: ActorPath, definition: ActorDefinition, _ turns: (any ActorHandler) async -> Void
    ) async throws(HandlerStartError)
}

/// Why a turn has no reply.
public enum TurnFailure: Error, Hashable, Sendable {
    /// The handler's answer is an error. The message is consumed and the sender told.
    /// A definition may name its type and have it tried again.
    case refused(MeshError, as: FailureType? = nil)
    /// The handler is gone or cannot be trusted. It is started anew and gets the message again, as the definition says.
    case crashed(String, as: FailureType = .crashed)
    /// The handler had ended before it was given the message, which is not the message's fault.
    case gone(String)
    /// The turn was cut off, and nothing shows that its message is to blame. It runs again, and is not charged.
    case interrupted
}

/// A handler could not be started: messages wait and the start is tried again.
public struct HandlerStartError: Error, Hashable, Sendable {
    public var message: String
    public var hint: String
    /// The node is out of file descriptors, processes or memory. The actor waits for capacity, and has not failed.
    public var isShortage: Bool

    public init(_ message: String, hint: String = "", isShortage: Bool = false) {
        self.isShortage = isShortage
        self.message = message
        self.hint = hint
    }
}

/// What an actor remembers: byte strings under keys, so that a turn writes only what it changed.
public struct ActorState: Sendable {
    /// More would not belong in the memory of an activation.
    public static let keysMax = 1024

    private var values: [[UInt8]: [UInt8]]
    private var changes: [[UInt8]: [UInt8]?] = [:]
    /// The size of all keys and values together.
    public private(set) var byteCount: Int
    /// The size before the changes that have not been taken yet.
    public private(set) var settled: (count: Int, byteCount: Int)

    public init(_ values: [[UInt8]: [UInt8]] = [:]) {
        self.values = values
        self.byteCount = values.reduce(0) { $0 + $1.key.count + $1.value.count }
        self.settled = (values.count, self.byteCount)
    }

    /// As a partition holds it.
    public init(entries: [StorageEntry]) {
        self.init(Dictionary(entries.map { ($0.key, $0.value) }) { _, last in last })
    }

    public var isEmpty: Bool { self.values.isEmpty }
    public var count: Int { self.values.count }

    public func hasValues(of other: ActorState) -> Bool { self.values == other.values }

    public subscript(key: String) -> [UInt8]? {
        get { self.values[Array(key.utf8)] }
        set {
            let key = Array(key.utf8)
            if let old = self.values[key] { self.byteCount -= key.count + old.count }
            if let newValue { self.byteCount += key.count + newValue.count }
            self.values[key] = newValue
            self.changes[key] = .some(newValue)
        }
    }

    /// The keys that start with a prefix, sorted by their bytes.
    public func keys(prefix: String) -> [String] {
        self.values.keys.filter { $0.starts(with: prefix.utf8) }.sorted { $0.lexicographicallyPrecedes($1) }
            .map { String(decoding: $0, as: UTF8.self) }
    }

    /// What changed since this was last asked, in the order of keys.
    public mutating func takeChanges() -> [StateChange] {
        defer { (self.changes, self.settled) = ([:], (self.count, self.byteCount)) }
        return self.changes.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            .map { StateChange(key: $0.key, value: $0.value) }
    }
}
