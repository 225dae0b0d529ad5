internal import Glibc
internal import MeshAPI
internal import MeshRuns
internal import NIOHTTP1
internal import Synchronization

/// Counts what one call uses of the network against its limits, and tells the journal.
final class NetworkUsage: Sendable {
    private struct State {
        var writes = 0
        var sentBytes = 0
        var receivedBytes = 0
        var refusals: Set<String> = []
        /// The names that programs have looked up, and whether a request for each has arrived.
        var names: [String: Bool] = [:]
    }

    private static let connectionsMax = 128
    private static let writesMax = 100
    private static let sentBytesMax = 2 << 30
    private static let receivedBytesMax = 16 << 30
    private static let refusalsMax = 100
    /// Each takes two descriptors, and the database needs its own.
    private static let nodeConnectionsMax = sysconf(Int32(_SC_OPEN_MAX)) / 16
    private static let nodeConnections = Atomic(0)

    private let journal: any NetworkJournal
    private let connections = Atomic(0)
    private let state = Mutex(State())

    init(journal: any NetworkJournal) { self.journal = journal }

    /// If it returns true, `didDisconnect` must follow.
    func admitConnection() -> Bool {
        let ofCall = self.connections.add(1, ordering: .relaxed).newValue
        let ofNode = Self.nodeConnections.add(1, ordering: .relaxed).newValue
        if ofCall <= Self.connectionsMax, ofNode <= Self.nodeConnectionsMax { return true }
        self.didDisconnect()
        let limit =
            ofCall > Self.connectionsMax
            ? "a call may have \(Self.connectionsMax) at once"
            : "the node's limit of open files allows its sandboxes \(Self.nodeConnectionsMax) at once"
        self.report("a connection was refused: \(limit)")
        return false
    }

    func didDisconnect() {
        self.connections.subtract(1, ordering: .relaxed)
        Self.nodeConnections.subtract(1, ordering: .relaxed)
    }

    func checkRoom(toSend bytes: Int) throws(Refusal) {
        guard self.state.withLock({ bytes <= Self.sentBytesMax - $0.sentBytes }) else {
            throw Refusal("a call may send at most \(Self.sentBytesMax >> 30) GiB")
        }
        guard self.state.withLock({ $0.receivedBytes <= Self.receivedBytesMax }) else {
            throw Refusal("a call may receive at most \(Self.receivedBytesMax >> 30) GiB")
        }
    }

    func count(sent: Int = 0, received: Int = 0) throws(Refusal) {
        self.state.withLock { state in
            state.sentBytes += sent
            state.receivedBytes += received
        }
        try self.checkRoom(toSend: 0)
    }

    /// Returns the journal's number of the write.
    func willWrite(_ request: ProxyRequest, branches: [String]) async throws(Refusal) -> Int {
        let count = self.state.withLock { state in
            state.writes += 1
            return state.writes
        }
        guard count <= Self.writesMax else { throw Refusal("a call may make at most \(Self.writesMax) writes") }
        let url = request.kind == .push ? request.resource : request.url
        do {
            return try await self.journal.willWrite(method: request.head.method.rawValue, url: url, branches: branches)
        } catch {
            let cause = AgentError(wrapping: error).message
            throw Refusal("it was not sent, since it could not be recorded: \(cause)", status: .serviceUnavailable)
        }
    }

    func didWrite(_ number: Int, status: Int) async { await self.journal.didWrite(number, status: status) }

    func didRead(from origin: Origin) { self.journal.didRead(from: origin.authority) }

    func noteRefused(_ credential: String, by origin: Origin, status: UInt) async {
        await self.journal.noteRefused(credential, by: origin.description, status: status)
    }

    /// Clients retry, so the journal gets each text once.
    func report(_ explanation: String) {
        let isNew = self.state.withLock {
            $0.refusals.count < Self.refusalsMax && $0.refusals.insert(explanation).inserted
        }
        if isNew { self.journal.didRefuse(explanation) }
    }

    func didLookUp(_ name: String) {
        self.state.withLock { if $0.names.count < Self.refusalsMax, $0.names[name] == nil { $0.names[name] = false } }
    }

    func didRequest(from name: String) { self.state.withLock { $0.names[name]? = true } }

    /// Only its lookup tells of a connection to a port on which the proxy does not listen.
    func reportUnreachedNames(outside network: SandboxNetwork) {
        let names = self.state.withLock { $0.names.filter { !$0.value }.keys }
        for name in Set(names).subtracting(network.rules.map(\.origin.host)).sorted() {
            self.report(
                "the host \(name) was refused: only HTTP and HTTPS can leave the sandbox, and the tool's network would "
                    + "need a rule like {url: \"https://\(name):PORT\"}"
                    + (network.lacksTicket ? "; " + SandboxNetwork.missingTicket : ""))
        }
    }
}
