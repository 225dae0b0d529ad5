internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshMailboxes

/// An actor with methods, as a worker's class is: hosted, mobile, pooled and transactional.
///
/// Its state is the number of its latest entry in the `LedgerBook`.
struct Ledger: Hashable, Sendable {
    static let all = (0..<6).map(Ledger.init(index:))
    static let headKey = "head"
    /// These keep no book; see `ClusterSimulation+Lives.swift`.
    static let mortals = (6..<8).map(Ledger.init(index:))
    private static let paths = (all + mortals).map { knownPath("/ledger/\($0.index)") }

    static let kind: ActorKind = {
        let backoff = Backoff(.exponential(thousandths: 2000), first: .milliseconds(20), max: .milliseconds(200))
        var kind = ActorKind(
            isInline: false, mailboxLimit: 32, turnLimit: .seconds(2),
            retry: RetryPolicy(faultsUpTo: 3, backoff: backoff), isPlaced: true, isMobile: true,
            pool: ActivationPool(name: "ledger", capacity: 4))
        kind.methods = MethodSet(reads: [LedgerRequest.Method.peek.rawValue])
        return kind
    }()

    let index: Int

    private init(index: Int) { self.index = index }

    init?(_ path: ActorPath) {
        guard let index = Self.paths.firstIndex(of: path) else { return nil }
        self.index = index
    }

    var path: ActorPath { Self.paths[self.index] }
    /// Half of them need a GPU, so that their host is often not their leader.
    var placement: ActorPlacement { ActorPlacement(requires: self.index % 2 == 0 ? ChainActor.needsGPU : nil) }
    /// The receiver of its sends.
    var next: Ledger { Self.all[(self.index + 1) % Self.all.count] }

    /// Its latest entry, by its state on a disk.
    func head(in machine: KeyValueStore) throws(WireError) -> Int {
        guard let value = machine[PartitionKeys.value(self.path, Array(Self.headKey.utf8))] else { return 0 }
        return Int(digits: try StateValue(decoding: value).bytes) ?? 0
    }
}

/// The body of a message to a ledger. No two requests of a run are equal, unless one repeats the other.
struct LedgerRequest: Hashable, Sendable, CustomStringConvertible {
    enum Method: String, Sendable {
        case append
        /// Appends, and is not a method.
        case plain
        /// Appends, and sends `credit` to the next ledger.
        case relay
        /// Appends, and sets or cancels the ledger's timer.
        case arm, cancel
        /// Appends. Its number is the entry of the turn that has sent it, or that has set the timer.
        case credit, tick
        /// Changes nothing, and is not declared read-only.
        case check
        case refuse
        /// Read-only. It appends only to migrate.
        case peek

        var appends: Bool { self != .check && self != .refuse && self != .peek }
    }

    var method: Method
    var number: Int

    init(_ method: Method, _ number: Int) {
        self.method = method
        self.number = number
    }

    init?(_ body: [UInt8]) {
        let parts = body.split(separator: UInt8(ascii: "\""))
        guard parts.count == 9, let method = Method(rawValue: String(decoding: parts[3], as: UTF8.self)),
            let number = Int(digits: parts[7])
        else { return nil }
        self.init(method, number)
    }

    var body: [UInt8] {
        let field = self.method == .plain ? "do" : "$method"
        return Array(#"{"\#(field)":"\#(self.method.rawValue)","number":"\#(self.number)"}"#.utf8)
    }

    var description: String { "\(self.method.rawValue) \(self.number)" }
}

/// A client's request to a ledger.
struct LedgerCall: Hashable, Sendable {
    var ledger: Ledger
    var request: LedgerRequest
    var priority: Envelope.Priority
    /// The client waits only for the acceptance.
    var isSend: Bool

    var isRead: Bool { self.request.method == .peek }
}

extension Int {
    init?(digits: some Collection<UInt8>) { self.init(String(decoding: digits, as: UTF8.self)) }

    var digits: [UInt8] { Array("\(self)".utf8) }
}
