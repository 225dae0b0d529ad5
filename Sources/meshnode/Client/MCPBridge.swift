internal import Glibc
internal import MeshAPI
internal import MeshClient
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Synchronization

/// Translates between MCP's stdio transport and a node's `/mcp`. The node checks the messages.
final class MCPBridge: Sendable {
    private struct State {
        /// From `initialize`; nil in the version without sessions.
        var session: String?
        /// The requests in progress, by id. Each is a task of its own, so that a notification can cancel it.
        var requests: [JSONValue: Task<Void, Never>] = [:]
    }

    private static let requestsMax = 128
    private static let lineBytesMax = 1 << 20
    /// For requests in progress when the input ends.
    private static let grace = Duration.seconds(1)

    private let node: NodeAPI
    private let state = Mutex(State())
    private let output = Mutex(())

    init(node: NodeAPI) { self.node = node }

    func run() async throws {
        var line: [UInt8] = []
        while case let bytes = try await NIOThreadPool.singleton.runIfActive(Self.readInput), !bytes.isEmpty {
            for (index, piece) in bytes.split(separator: 0x0A, omittingEmptySubsequences: false).enumerated() {
                if index > 0 {
                    await self.receive(line)
                    line = []
                }
                line += piece.prefix(Self.lineBytesMax + 1 - line.count)
            }
        }
        await self.receive(line)
        let deadline = ContinuousClock.now + Self.grace
        while .now < deadline, self.state.withLock({ !$0.requests.isEmpty }) {
            try await Task.sleep(for: .milliseconds(10))
        }
        for (id, request) in self.state.withLock({ $0.requests }) {
            await self.receive(
                JSON.encode(
                    ["jsonrpc": "2.0", "method": "notifications/cancelled", "params": ["requestId": id]] as JSONValue))
            await request.value
        }
    }

    /// Empty at the end of the input.
    @Sendable private static func readInput() -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            // `read` gets the buffer's size.
            let count = unsafe read(STDIN_FILENO, &bytes, 64 << 10)
            if count >= 0 || errno != EINTR { return Array(bytes.prefix(max(0, count))) }
        }
    }

    private func receive(_ line: [UInt8]) async {
        guard line.contains(where: { $0 > 0x20 }) else { return }
        guard line.count <= Self.lineBytesMax else {
            return self.fail(.null, "a message has at most \(Self.lineBytesMax) bytes", code: -32600)
        }
        let message = (try? JSON.decode(JSONValue.self, from: line)) ?? .null
        if message["method"] == "notifications/cancelled", let id = message["params"]?["requestId"] {
            // Without a session, closing the request is what cancels it.
            self.state.withLock { $0.requests[id] }?.cancel()
            if self.state.withLock({ $0.session }) == nil { return }
        }
        // Later messages need the session of `initialize`.
        guard let id = message["id"], message["method"] ?? "initialize" != "initialize" else {
            return await self.forward(line, message)
        }
        let isTaken = self.state.withLock { state in
            guard state.requests.count < Self.requestsMax, state.requests[id] == nil else { return false }
            state.requests[id] = Task {
                await self.forward(line, message)
                self.state.withLock { $0.requests[id] = nil }
            }
            return true
        }
        if !isTaken { self.fail(id, "this id is in use, or \(Self.requestsMax) requests are in progress") }
    }

    private func headers(for message: JSONValue) -> [(String, String)] {
        var headers = [("Content-Type", "application/json"), ("Accept", "application/json, text/event-stream")]
        func add(_ name: String, _ value: JSONValue?) {
            guard let text = value?.string.map({ String($0.prefix(256)) }) else { return }
            let isPlain = text.utf8.allSatisfy { (0x21..<0x7F).contains($0) }
            headers.append((name, isPlain ? text : "=?base64?\(Base64.encode(Array(text.utf8)))?="))
        }
        guard let version = message["params"]?["_meta"]?["io.modelcontextprotocol/protocolVersion"] else {
            add("Mcp-Session-Id", self.state.withLock { $0.session }.map(JSONValue.string))
            return headers
        }
        add("MCP-Protocol-Version", version)
        add("Mcp-Method", message["method"])
        add("Mcp-Name", message["params"]?["name"])
        return headers + [("Meshnode-Stdio", "true")]
    }

    private func forward(_ line: [UInt8], _ message: JSONValue) async {
        // A line that is no message gets its error with a null id. Notifications and responses get no answer.
        let isMessage = (message["method"] ?? message["result"] ?? message["error"]) != nil
        let id = isMessage ? message["method"].flatMap { _ in message["id"] } : message["id"] ?? .null
        do {
            let isAnswered = try await self.node.post("/mcp", headers: self.headers(for: message), body: line) {
                try await self.relay($0, to: id)
            }
            guard !isAnswered, id != nil else { return }
            throw CommandFailure("\(self.node.address.description) ended its response without a result")
        } catch {
            guard !Task.isCancelled else { return }
            let failure = error as? CommandFailure ?? CommandFailure("the connection to the node broke")
            let text = failure.hint.isEmpty ? failure.message : "\(failure.message); \(failure.hint)"
            warn(text)
            if let id { self.fail(id, text) }
        }
    }

    /// Returns whether the response had the request's result or error.
    private func relay(_ response: NodeResponse, to id: JSONValue?) async throws -> Bool {
        if let session = response.headers.first(name: "Mcp-Session-Id") { self.state.withLock { $0.session = session } }
        guard response.headers.first(name: "Content-Type") == "text/event-stream" else {
            let body = try await response.answer().body
            guard var message = (try? JSON.decode(JSONValue.self, from: body))?.object, message["jsonrpc"] != nil else {
                if response.status == .accepted { return false }
                throw CommandFailure(
                    "\(self.node.address.description) answered HTTP \(response.status.code) at /mcp",
                    hint: "check that the address is that of a node's HTTP API")
            }
            guard let id else { throw CommandFailure(printable(message["error"]?["message"]?.text ?? "")) }
            // A request that was refused before it was read has no id in its error.
            message["id"] = id
            self.write(JSON.encode(JSONValue.object(message)))
            return true
        }
        var stream = response.events()
        var isAnswered = false
        while let events = try await stream.next() {
            // An event without data only gives the client an id.
            for event in events where !event.data.isEmpty && !Task.isCancelled {
                self.write(event.data)
                isAnswered = try JSON.decode(JSONValue.self, from: event.data)["method"] == nil
            }
        }
        return isAnswered
    }

    private func fail(_ id: JSONValue, _ text: String, code: Int = -32000) {
        let error: JSONValue = ["code": .integer(code), "message": .string(text)]
        self.write(JSON.encode(["jsonrpc": "2.0", "id": id, "error": error] as JSONValue))
    }

    private func write(_ message: [UInt8]) { self.output.withLock { _ in printRaw(message + [0x0A]) } }
}
