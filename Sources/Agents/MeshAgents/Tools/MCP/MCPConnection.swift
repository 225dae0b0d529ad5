internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshModels
internal import MeshPlacement
internal import MeshRuns
internal import MeshSandbox
internal import MeshSupport
internal import MeshWorkers
internal import Synchronization

/// One connection to an MCP server. Error messages lack their subject.
final class MCPConnection: Sendable {
    struct State {
        var lastID = 0
        var pending: [Int: AsyncThrowingStream<JSONValue, any Error>.Continuation] = [:]
        var isInitialized = false
        var end: AgentError?
        /// The session id of streamable HTTP.
        var session: String?
        var version: String?
        /// Where messages are posted with SSE.
        var postURL: String?
    }

    static let messageBytesMax = 8 << 20
    static let tooLarge = AgentError(
        .tooLarge, "sent a message of more than \(MCPConnection.messageBytesMax >> 20) MiB",
        hint: "ask the tool for less")
    static let clientInfo: JSONValue = ["name": "meshnode", "version": "1"]
    private static let versions = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"]

    let http: OutboundClient
    let tokens: AccessTokens?
    let state = Mutex(State())
    let changed = Signal(period: .seconds(5))
    private let transport: MCPServer.Transport
    let sandbox: Sandbox?
    private let guardian: OrphanGuard?
    /// Lines for a program.
    private let input = MessageQueue()
    /// Messages that no caller waits for.
    private let notices = AsyncStream.makeStream(of: JSONValue.self, bufferingPolicy: .bufferingOldest(256))

    init(_ server: MCPServer, http: OutboundClient, guardian: OrphanGuard?) {
        self.transport = server.transport
        self.sandbox = server.sandbox
        self.http = http
        self.guardian = guardian
        switch server.transport {
        case .stdio: self.tokens = nil
        case .http(let endpoint), .sse(let endpoint):
            self.tokens = server.oauth.map { AccessTokens($0, for: endpoint.url, http: http) }
        }
    }

    var isOpen: Bool { self.state.withLock { $0.end == nil } }

    /// Returns when the connection has ended. Canceling the task ends it.
    func run() async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await self.listen() }
            group.addTask { await self.initialize() }
            for await notice in self.notices.stream {
                try? await withTimeout(.seconds(5)) { try await self.send(notice) }
            }
            self.close(AgentError(.toolUnavailable, "was disconnected"))
            group.cancelAll()
        }
        if case .http(let endpoint) = self.transport { await self.endSession(at: endpoint) }
    }

    func request(_ method: String, _ parameters: JSONValue) async throws -> JSONValue {
        do { try await self.wait { $0.isInitialized } } catch let error as AgentError { throw error.unsent() }
        if self.isStateless { return try await self.exchangeStatelessly(method, parameters) }
        return try await self.exchange(method, parameters)
    }

    /// Fails the requests in progress, and all later ones.
    func close(_ error: AgentError) {
        let (pending, isInitialized) = self.state.withLock { state in
            state.end = state.end ?? error
            return (Array(state.pending.values), state.isInitialized)
        }
        for continuation in pending { continuation.finish(throwing: error.withUnknownOutcome(if: isInitialized)) }
        self.notices.continuation.finish()
        self.changed.fire()
    }

    /// Takes one message from the server. Anything that is not JSON-RPC is ignored: some servers log to their output.
    func receive(_ bytes: [UInt8]) {
        guard let message = try? JSON.decode(JSONValue.self, from: bytes),
            message.depth <= 2 * AgentLimits.valueDepthMax,
            let id = message["id"]
        else { return }
        if let method = message["method"] {
            let refusal: JSONValue = ["code": -32_601, "message": "Method not found"]
            self.notices.continuation.yield(
                method == "ping"
                    ? ["jsonrpc": "2.0", "id": id, "result": [:]] : ["jsonrpc": "2.0", "id": id, "error": refusal])
        } else if let number = id.integer {
            self.state.withLock { $0.pending.removeValue(forKey: number) }?.yield(message)
        }
    }

    func wait(until condition: (State) -> Bool) async throws {
        while true {
            let version = self.changed.version
            let state = self.state.withLock { $0 }
            if let end = state.end { throw end }
            if condition(state) { return }
            try await self.changed.wait(after: version)
        }
    }

    private func initialize() async {
        do {
            try await self.agreeOnVersion()
            self.state.withLock { $0.isInitialized = true }
            self.changed.fire()
        } catch {
            self.close(AgentError(wrapping: error))
        }
    }

    /// `initialize` comes first, since an older server may not survive another first request.
    private func agreeOnVersion() async throws {
        let parameters: JSONValue = [
            "protocolVersion": .string(Self.versions[0]), "capabilities": [:], "clientInfo": Self.clientInfo,
        ]
        let version: String
        do {
            version = try await self.exchange("initialize", parameters)["protocolVersion"]?.text ?? ""
        } catch let error as AgentError where error.has(.toolFailed) && !error.isTemporary && error.hint.isEmpty {
            // A refusal with a hint has another cause, such as a wrong key.
            return try await self.discover(after: error)
        }
        guard Self.versions.contains(version) else {
            let unknown = AgentError(.toolUnavailable, "speaks the unknown protocol version '\(version.prefix(32))'")
            guard version == Self.statelessVersion else { throw unknown }
            return try await self.discover(after: unknown)
        }
        self.state.withLock { $0.version = version }
        try await self.send(["jsonrpc": "2.0", "method": "notifications/initialized"])
    }

    func exchange(_ method: String, _ parameters: JSONValue) async throws -> JSONValue {
        let (answers, continuation) = AsyncThrowingStream.makeStream(of: JSONValue.self)
        let id = try self.state.withLock { state in
            if let end = state.end { throw end }
            state.lastID += 1
            state.pending[state.lastID] = continuation
            return state.lastID
        }
        defer {
            if self.state.withLock({ $0.pending.removeValue(forKey: id) }) != nil, Task.isCancelled,
                self.notifiesOfCancellation
            {
                self.notices.continuation.yield(
                    ["jsonrpc": "2.0", "method": "notifications/cancelled", "params": ["requestId": .integer(id)]])
            }
        }
        try await self.send(["jsonrpc": "2.0", "id": .integer(id), "method": .string(method), "params": parameters])
        for try await answer in answers {
            guard let error = answer["error"] else { return answer["result"] ?? .null }
            let message =
                (error["message"] ?? error).text + (error["data"].map { $0 == .null ? "" : " " + $0.text } ?? "")
            throw AgentError(.toolFailed, "refused \(method): \(ToolLimits.text(of: Array(message.utf8)))")
        }
        throw CancellationError()
    }

    /// Without a session, the end of the HTTP request cancels it.
    private var notifiesOfCancellation: Bool {
        if case .http = self.transport { !self.isStateless } else { true }
    }

    private func send(_ message: JSONValue) async throws {
        switch self.transport {
        case .stdio:
            do { try await self.input.send(JSON.encode(message) + [0x0A]) } catch is MeshError {
                // The program is ending, and `listen` will say how.
                try await self.wait { _ in false }
            }
        case .http(let endpoint): try await self.post(message, to: endpoint)
        case .sse(let endpoint): try await self.postBesideStream(message, to: endpoint)
        }
    }

    private func listen() async {
        switch self.transport {
        case .http: return
        case .sse(let endpoint): await self.readStream(at: endpoint)
        case .stdio(let program):
            let exec: ActorDefinition.Exec
            do { exec = try program.prepared() } catch { return self.close(error) }
            let outcome = await ProgramRun.exchangeLines(
                with: self.sandbox?.supervisor(of: Sandbox.Job(exec)) ?? exec, input: self.input,
                lineBytesMax: Self.messageBytesMax,
                guardian: self.guardian
            ) { $0.isCut ? self.close(Self.tooLarge) : self.receive($0.bytes) }
            switch outcome {
            case .notStarted(let reason):
                self.close(
                    AgentError(
                        .toolUnavailable, "cannot be started: \(reason)",
                        hint: "check its command and directory on every node that may run the agent"))
            case .failed(let status, let errors):
                self.close(program.failure(.toolUnavailable, status, lastOutput: errors))
            case .succeeded: self.close(AgentError(.toolUnavailable, "has exited"))
            }
        }
    }
}
