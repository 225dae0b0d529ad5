internal import MeshClient
internal import Synchronization

/// A client's way to one node: one WebSocket, which is opened on demand, or HTTP while the upgrade is refused.
final class NodeLink: RequestCarrier {
    private enum State {
        case idle
        case connected(SharedConnection)
        case refused(until: ContinuousClock.Instant)
    }

    private static let refusalMemory = Duration.seconds(60)
    private static let upgradeWait = Duration.seconds(1)
    private static let connectionTriesMax = 5

    private let address: NodeAddress
    private let state = Mutex(State.idle)

    init(to address: NodeAddress) { self.address = address }

    deinit { if case .connected(let connection) = self.state.withLock({ $0 }) { connection.close() } }

    /// It waits briefly for an upgrade that is under way, since a whole burst can begin before the refusal arrives.
    func isRefused() async throws -> Bool {
        switch self.state.withLock({ $0 }) {
        case .idle: return false
        case .refused: return true
        case .connected(let connection):
            guard case .refused = try await connection.opened(within: Self.upgradeWait) else { return false }
            return true
        }
    }

    func open(_ request: NodeAPI.Request, timeout: Duration) async throws -> NodeResponse? {
        guard request.pieces == nil, request.body?.count ?? 0 <= RequestFrame.bodyBytesMax else { return nil }
        for _ in 0..<Self.connectionTriesMax {
            guard let connection = self.connection() else { return nil }
            switch try await connection.opened(within: timeout) {
            case .open:
                // Nil means that the connection has ended before the request was written.
                if let response = try await connection.send(request, timeout: timeout, keeping: self) {
                    return response
                }
            case .refused(let status):
                // A node that is starting, or a proxy whose node is down, may accept the next upgrade.
                if status < 500 { self.state.withLock { $0 = .refused(until: .now + Self.refusalMemory) } }
                return nil
            // The same fault over HTTP has the more exact error.
            case .dropped: return nil
            case .unreachable(let failure): throw failure
            }
        }
        return nil
    }

    private func connection() -> SharedConnection? {
        self.state.withLock { state in
            if case .refused(let until) = state, .now < until { return nil }
            if case .connected(let connection) = state, !connection.hasEnded { return connection }
            let connection = SharedConnection(to: self.address)
            state = .connected(connection)
            return connection
        }
    }
}
