internal import MeshCore
internal import MeshMailboxes

/// A client of the mesh: one operation at a time, at whatever node, asked again until its outcome is known, asking again
/// could do it twice, or its timeout is over.
final class ClusterClient {
    /// What protects its operations from being done twice.
    enum Manner: Int, CaseIterable, Sendable {
        /// Nothing: what may have been done is never asked again.
        case plain
        /// An idempotency key each.
        case keyed
        /// Sessions with the partitions.
        case session
        /// The production router of the node that it asks, which tries again as long as it may.
        case routed
        /// An idempotency key, and the router of another node for each try: as programs ask over HTTP, until they have a reply.
        case stubborn

        var isRouted: Bool { self == .routed || self == .stubborn }
    }

    struct Session: Sendable {
        var id: SessionID
        /// The number of the next request.
        var next: UInt64 = 1
    }

    let number: Int
    /// Under which its messages to chains have an order. A new one after a message that nobody knows the fate of: it may still
    /// come, and late.
    var name: UInt32
    /// The first two of each manner ask until they are answered. The others come when all before them wait, and give up.
    var isPatient: Bool { self.number < 2 * Manner.allCases.count }
    var manner: Manner {
        let manner = Manner.allCases[self.number % Manner.allCases.count]
        // Who gives up does not know the next number in its session: a router sees to that.
        return manner == .session && !self.isPatient ? .routed : manner
    }
    var sessions: [Partition: Session] = [:]
    var slot = ClientSlot()
    /// Of the last message to each chain.
    var sent: [Int: UInt64] = [:]
    /// What it saw last in each register.
    var seen: [Int: ValueID] = [:]
    var operation: ClusterOperation?

    init(number: Int, name: UInt32) {
        self.number = number
        self.name = name
    }
}

/// Something a client wants of one partition.
final class ClusterOperation {
    enum Intent: Sendable {
        case session
        case register(Int, RegisterModel.Operation)
        case queue(Int, QueueModel.Operation)
        case add(counter: Int, Int64)
        /// Several in one batch; their numbers follow each other.
        case send([ChainActor.Stop])
        case ledger(LedgerCall)

        var object: Object? {
            switch self {
            case .session: nil
            case .register(let index, _): .register(index)
            case .queue(let index, _): .queue(index)
            case .add(let index, _): .counter(index)
            case .send(let stops): stops.first.map { .chain(Int($0.origin)) }
            case .ledger(let call): .ledger(call.ledger)
            }
        }
    }

    enum Object: Hashable {
        case register(Int)
        case queue(Int)
        case counter(Int)
        case chain(Int)
        case ledger(Ledger)

        var path: ActorPath {
            switch self {
            case .register(let index): knownPath("/meshnode/register/\(index)")
            case .queue(let index): knownPath("/meshnode/queue/\(index)")
            case .counter(let index): knownPath("/meshnode/counter/\(index)")
            case .chain(let index): ChainActor.paths[index]
            case .ledger(let ledger): ledger.path
            }
        }
    }

    enum End: Sendable {
        /// With what was answered, if the client waits for that.
        case done([UInt8])
        /// It had no effect and never will.
        case failed
        /// It was accepted, or may have been; nobody knows what came of it.
        case unknown
    }

    static let registers = 6
    static let queues = 4
    static let counters = 3
    /// Registers and queues are followed by others after this, as in Jepsen: each operation of unknown outcome makes the rest of a
    /// history harder to judge.
    static let generation = Duration.seconds(20)

    let intent: Intent
    let partition: Partition
    let begun: VirtualTime
    /// nil to open a session.
    var letter: Letter?
    var request: Enqueue.Request?
    var slot: KeySlot?
    /// A partition has answered `MeshError.slotRequired`.
    var requiresSlot = false
    /// Which try is under way.
    var attempt: UInt64 = 0
    var tries = 0
    /// Before this no clock, however it drifts, has reached the deadline of the try.
    var hasTimeUntil = VirtualTime.zero
    /// An earlier try may have had its effect, or have it yet.
    var isUncertain = false
    /// Who is asked next, if somebody was named.
    var target: NodeID?

    init(_ intent: Intent, partition: Partition, begun: VirtualTime) {
        self.intent = intent
        self.partition = partition
        self.begun = begun
    }

    /// As the actor reads it.
    static func body(of intent: Intent) -> [UInt8] {
        switch intent {
        case .session: []
        case .register(_, .read): Array("{\"read\":true}".utf8)
        case .register(_, .write(let value, _)): Array("{\"write\":\(text(value))}".utf8)
        case .register(_, .cas(let old, let new, _)): Array("{\"cas\":[\(text(old)),\(text(new))]}".utf8)
        case .queue(_, .push(let value, _)): Array("{\"push\":\(text(value))}".utf8)
        case .queue(_, .pop), .queue(_, .popNothing): Array("{\"pop\":true}".utf8)
        case .add(_, let addend): Array("{\"add\":\(addend)}".utf8)
        case .send(let stops):
            stops.count == 1 ? stops[0].encoded : (try? MessageBatch.body(of: stops.map(\.encoded))) ?? []
        case .ledger(let call): call.request.body
        }
    }

    var ledgerCall: LedgerCall? { if case .ledger(let call) = self.intent { call } else { nil } }

    var kind: Envelope.Kind {
        if self.ledgerCall?.isSend == true { return .tell }
        guard case .send(let stops) = self.intent else { return .ask }
        return stops.count == 1 ? .tell : .batch
    }

    var surelyWrites: Bool {
        switch self.intent {
        case .session, .add, .send, .register(_, .write), .queue(_, .push): true
        case .register, .queue: false
        case .ledger(let call): call.isSend
        }
    }

    /// Messages to chains and sends to ledgers are told, everything else is asked.
    var isAsk: Bool { self.kind == .ask }

    /// Null is the value 0 of every history.
    private static func text(_ value: ValueID) -> String { value == 0 ? "null" : "\(value)" }
}

/// What a built-in actor answered: `{"value":5,"swapped":true}`.
struct BuiltInAnswer {
    var value: Int64
    var isNull: Bool
    var swapped: Bool

    init?(_ body: [UInt8]) {
        let text = String(decoding: body, as: UTF8.self)
        let start = "{\"value\":"
        guard text.hasPrefix(start) else { return nil }
        let value = text.dropFirst(start.count).prefix { $0 != "," && $0 != "}" }
        self.isNull = value == "null"
        guard let number = self.isNull ? 0 : Int64(value) else { return nil }
        self.value = number
        self.swapped = text.hasSuffix("\"swapped\":true}")
    }
}
