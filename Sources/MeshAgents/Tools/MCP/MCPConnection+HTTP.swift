internal import AsyncHTTPClient
internal import FoundationEssentials
internal import MeshAPI
internal import MeshModels
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

// MCP's two transports over HTTP: streamable HTTP, and the older one with a single stream of events.
extension MCPConnection {
    /// Streamable HTTP: the answer to a request comes in the response, as JSON or as an event.
    func post(_ message: JSONValue, to endpoint: ToolEndpoint) async throws {
        let id = message["method"] == nil ? nil : message["id"]?.integer
        func isWaiting() -> Bool { self.state.withLock { state in id.flatMap { state.pending[$0] } != nil } }
        try await self.withResponse(to: message, at: endpoint) { response, key in
            if let session = response.headers.first(name: "Mcp-Session-Id") {
                self.state.withLock { $0.session = $0.session ?? session }
            }
            guard response.headers.first(name: "Content-Type")?.hasPrefix("text/event-stream") == true else {
                let body = try await response.body.first(bytes: Self.messageBytesMax + 1)
                guard body.count <= Self.messageBytesMax else { throw Self.tooLarge }
                return self.receive(key?.redact(body, parts: false) ?? body)
            }
            var events = EventParser(bytesMax: Self.messageBytesMax)
            for try await buffer in response.body {
                for event in try events.messages(in: buffer) {
                    self.receive(key?.redact(event.data, parts: false) ?? event.data)
                }
                // A server need not end the stream.
                if !isWaiting() { break }
            }
        }
        if isWaiting() { throw AgentError(.toolUnavailable, "ended its response without an answer") }
    }

    func endSession(at endpoint: ToolEndpoint) async {
        guard self.state.withLock({ $0.session }) != nil, var request = try? self.request(nil, at: endpoint).request
        else {
            return
        }
        request.method = .DELETE
        // The connection's task has been canceled.
        _ = await Task { [request] in try await self.http.execute(request, timeout: .seconds(2)).status }.result
    }

    /// The older transport: all answers come on one stream, whose first event says where to post.
    func readStream(at endpoint: ToolEndpoint) async {
        do {
            try await self.withResponse(to: nil, at: endpoint) { response, key in
                var events = EventParser(bytesMax: Self.messageBytesMax)
                for try await buffer in response.body {
                    for event in try events.messages(in: buffer) {
                        guard event.kind == "endpoint" else {
                            self.receive(key?.redact(event.data, parts: false) ?? event.data)
                            continue
                        }
                        let url = try Self.url(String(decoding: event.data, as: UTF8.self), beside: endpoint.url)
                        self.state.withLock { $0.postURL = url }
                        self.changed.fire()
                    }
                }
            }
            self.close(AgentError(.toolUnavailable, "closed its stream of events"))
        } catch {
            self.close(AgentError(wrapping: error))
        }
    }

    func postBesideStream(_ message: JSONValue, to endpoint: ToolEndpoint) async throws {
        try await self.wait { $0.postURL != nil }
        try await self.withResponse(to: message, at: endpoint) { response, _ in
            _ = try await response.body.first(bytes: 4_096)
        }
    }

    /// Requests carry the key, so they go to no other server.
    private static func url(_ text: String, beside endpoint: Endpoint) throws -> String {
        guard let base = URL(string: endpoint.url), let url = URL(string: text, relativeTo: base)?.absoluteURL,
            (url.scheme, url.host, url.port) == (base.scheme, base.host, base.port)
        else { throw AgentError(.toolUnavailable, "asked for messages at another server") }
        return url.absoluteString
    }

    /// A GET without a message.
    private func request(_ message: JSONValue?, at endpoint: ToolEndpoint) throws -> (
        request: HTTPClientRequest, key: APIKey?
    ) {
        var (request, key) = try endpoint.request(posting: message ?? .null)
        let state = self.state.withLock { $0 }
        if message == nil { (request.method, request.body) = (.GET, nil) }
        request.url = state.postURL ?? request.url
        request.headers.replaceOrAdd(name: "Accept", value: "application/json, text/event-stream")
        if let session = state.session { request.headers.add(name: "Mcp-Session-Id", value: session) }
        if let version = state.version { request.headers.add(name: "MCP-Protocol-Version", value: version) }
        return (request, key)
    }

    private func withResponse(
        to message: JSONValue?, at endpoint: ToolEndpoint, _ read: (HTTPClientResponse, APIKey?) async throws -> Void
    ) async throws {
        let (request, key) = try self.request(message, at: endpoint)
        do {
            let response = try await self.http.execute(request, deadline: .distantFuture)
            let status = response.status.code
            if status == 404, self.state.withLock({ $0.isInitialized && ($0.session ?? $0.postURL) != nil }) {
                // Only this request is known not to have been executed.
                self.close(AgentError(.toolUnavailable, "has ended the session"))
                throw AgentError(.mcpSessionExpired, "has ended the session")
            }
            guard (200..<300).contains(status) else {
                let body = try await response.body.first(bytes: 4_096)
                throw AgentError(.toolFailed, "answered HTTP \(status): \(excerpt(of: body, hiding: key))")
            }
            try await read(response, key)
        } catch let error as AgentError {
            throw error
        } catch {
            try Task.checkCancellation()
            let failure = NetworkFailure(error, hiding: key)
            throw AgentError(.toolUnavailable, "at \(endpoint.url): \(failure.message)", hint: failure.hint)
        }
    }
}

extension EventParser {
    /// An event without data is no message: a server sends one to give the client an id.
    fileprivate mutating func messages(in buffer: ByteBuffer) throws(AgentError) -> [Event] {
        do { return try self.feed(buffer.readableBytesView).filter { !$0.data.isEmpty } } catch {
            throw MCPConnection.tooLarge
        }
    }
}
