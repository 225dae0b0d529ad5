internal import MeshAPI
internal import MeshEngine
internal import MeshModels
internal import MeshSupport
internal import MeshWorkers
internal import Synchronization

/// A node's connections to MCP servers: one for each server, shared by all runs, and closed when it is idle.
final class MCPPool: Sendable {
    private struct Entry {
        let connection: MCPConnection
        let task: Task<Void, Never>
        /// Nil once the connection takes no new requests.
        var identity: String?
        var users = 0
        var idleTimer: Task<Void, Never>?
    }

    private static let connectionsMax = 256
    private static let sandboxesMax = 32
    private static let idleTimeout = Duration.seconds(300)

    private let http: OutboundClient
    private let guardian: OrphanGuard?
    private let entries = Mutex<[ObjectIdentifier: Entry]>([:])

    init(http: OutboundClient, guardian: OrphanGuard?) { (self.http, self.guardian) = (http, guardian) }

    /// The request's result. The timeout includes starting the server.
    func request(_ method: String, _ parameters: JSONValue, of server: MCPServer, timeout: Duration) async throws
        -> JSONValue
    {
        var retries = MCPRetries(method: method, timeout: timeout)
        while true {
            do {
                do { return try await self.attempt(method, parameters, server, timeout) } catch let error as AgentError
                    where error.has(.mcpSessionExpired)
                {
                    // The server has not executed the request.
                    return try await self.attempt(method, parameters, server, timeout)
                }
            } catch var error as AgentError {
                guard let pause = retries.pause(after: error) else {
                    if let (name, status) = error.refusedCredential {
                        await RefusedCredential.report(name, by: server.subject, status: status)
                    }
                    error.message = "\(server.subject) \(error.message)"
                    if retries.retries > 0 { error.message += " (\(retries.retries + 1) attempts)" }
                    throw error.withoutRetryMarks
                }
                try await Task.sleep(for: pause)
            }
        }
    }

    func closeAll() async {
        let tasks = self.entries.withLock { $0.values.map(\.task) }
        for task in tasks { task.cancel() }
        for task in tasks { await task.value }
    }

    private func attempt(_ method: String, _ parameters: JSONValue, _ server: MCPServer, _ timeout: Duration)
        async throws -> JSONValue
    {
        let connection = try self.acquire(server)
        var isSuspect = false
        defer { self.release(connection, retiring: isSuspect) }
        do {
            return try await withTimeout(timeout) { try await connection.request(method, parameters) }
        } catch is TimedOut {
            // The server may hang, so later requests get a new connection. Those in progress keep this one.
            isSuspect = true
            throw AgentError(.toolTimeout, "did not answer within \(timeout)", hint: "raise the tool's timeout")
        } catch let error as AgentError where error.has(.mcpSessionExpired) {
            // Other requests in progress learn for themselves whether the server has executed them.
            isSuspect = true
            throw error
        }
    }

    private func acquire(_ server: MCPServer) throws -> MCPConnection {
        try self.entries.withLock { entries in
            if let (key, entry) = entries.first(where: { $1.identity == server.identity && $1.connection.isOpen }) {
                entry.idleTimer?.cancel()
                entries[key]?.users += 1
                return entry.connection
            }
            guard entries.count < Self.connectionsMax else {
                throw AgentError(
                    .toolUnavailable, "cannot be reached: this node has \(Self.connectionsMax) MCP connections")
            }
            if server.sandbox != nil {
                let confined = entries.filter { $1.connection.sandbox != nil && $1.identity != nil }
                if confined.count >= Self.sandboxesMax {
                    guard let (key, idle) = confined.first(where: { $1.users == 0 }) else {
                        throw AgentError(
                            .toolUnavailable, "cannot be started: \(Self.sandboxesMax) sandboxed servers are busy here")
                    }
                    entries[key]?.identity = nil
                    idle.task.cancel()
                }
            }
            let connection = MCPConnection(server, http: self.http, guardian: self.guardian)
            // The connection outlives the request that opens it.
            let task = Task.detached {
                await connection.run()
                self.entries.withLock { $0.removeValue(forKey: ObjectIdentifier(connection)) }?.idleTimer?.cancel()
            }
            entries[ObjectIdentifier(connection)] = Entry(
                connection: connection, task: task, identity: server.identity, users: 1)
            return connection
        }
    }

    private func release(_ connection: MCPConnection, retiring: Bool) {
        let key = ObjectIdentifier(connection)
        self.entries.withLock { entries in
            guard var entry = entries[key] else { return }
            entry.users -= 1
            if retiring { entry.identity = nil }
            if entry.users == 0 {
                let pause = entry.identity == nil ? .zero : Self.idleTimeout
                entry.idleTimer = Task.detached {
                    try? await Task.sleep(for: pause)
                    self.entries.withLock { entries -> Task<Void, Never>? in
                        guard !Task.isCancelled else { return nil }
                        entries[key]?.identity = nil
                        return entries[key]?.task
                    }?.cancel()
                }
            }
            entries[key] = entry
        }
    }
}
