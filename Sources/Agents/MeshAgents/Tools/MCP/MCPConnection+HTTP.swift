internal import AsyncHTTPClient
internal import FoundationEssentials
internal import MeshAPI
internal import MeshJournal
internal import MeshModels
internal import MeshRuns
internal import MeshSandbox
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

// MCP's two transports over HTTP: streamable HTTP, and the older one with a single stream of events.
extension MCPConnection {
    private static let redirectsMax = 5
    private static let oauthCredential = "the credential in its field oauth"
    /// In a row, without a new event.
    private static let failedResumesMax = 3

    /// How far the events for one request have been read.
    private struct Progress {
        var position = ""
        var pause = Duration.seconds(1)
    }

    /// Streamable HTTP: the answer to a request comes in the response, as JSON or as an event.
    ///
    /// If the events have ids, their stream may end early, and a GET continues it.
    func post(_ message: JSONValue, to endpoint: ToolEndpoint) async throws {
        let id = message["method"] == nil ? nil : message["id"]?.integer
        var progress = Progress()
        var failures = 0
        while true {
            let before = progress.position
            do {
                try await self.withResponse(to: before.isEmpty ? message : nil, at: endpoint, after: before) {
                    try await self.read($0, hiding: $1, answering: id, progress: &progress)
                }
            } catch let error as AgentError where error.has(.toolUnavailable) && !progress.position.isEmpty {
                failures = progress.position == before ? failures + 1 : 0
                guard failures < Self.failedResumesMax else { throw error }
            }
            guard self.isWaiting(for: id) else { return }
            guard !progress.position.isEmpty else {
                throw AgentError(.toolUnavailable, "ended its response without an answer").withUnknownOutcome()
            }
            if let end = self.state.withLock({ $0.end }) { throw end }
            try await Task.sleep(for: max(progress.pause, .milliseconds(50)))
        }
    }

    private func isWaiting(for id: Int?) -> Bool {
        self.state.withLock { state in id.flatMap { state.pending[$0] } != nil }
    }

    private func read(_ response: HTTPClientResponse, hiding key: APIKey?, answering id: Int?, progress: inout Progress)
        async throws
    {
        if !self.isStateless, let session = response.headers.first(name: "Mcp-Session-Id") {
            self.state.withLock { $0.session = $0.session ?? session }
        }
        guard response.headers.first(name: "Content-Type")?.hasPrefix("text/event-stream") == true else {
            let body = try await response.body.first(bytes: Self.messageBytesMax + 1)
            guard body.count <= Self.messageBytesMax else { throw Self.tooLarge }
            progress.position = ""
            return self.receive(key?.redact(body, parts: false) ?? body)
        }
        var events = EventParser(bytesMax: Self.messageBytesMax, position: progress.position)
        for try await buffer in response.body {
            for event in try events.messages(in: buffer) {
                self.receive(key?.redact(event.data, parts: false) ?? event.data)
            }
            // Without a session, a stream cannot be continued.
            if !self.isStateless {
                progress = Progress(position: events.position, pause: events.retry ?? progress.pause)
            }
            // A server need not end the stream.
            if !self.isWaiting(for: id) { break }
        }
    }

    func endSession(at endpoint: ToolEndpoint) async {
        guard self.state.withLock({ $0.session }) != nil else { return }
        // The connection's task has been canceled.
        _ = await Task {
            var request = try await self.request(nil, at: endpoint, token: self.tokens?.latest).request
            request.method = .DELETE
            return try await withTimeout(.seconds(2)) { [request] in try await self.follow(request).status }
        }.result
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
                        guard let url = Self.url(String(decoding: event.data, as: UTF8.self), beside: endpoint.url.url)
                        else { throw AgentError(.toolUnavailable, "asked for messages at another server") }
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

    /// Requests carry the key, so they go to no other server. A change from HTTP to HTTPS keeps the server.
    private static func url(_ text: String, beside current: String) -> String? {
        guard let base = URL(string: current), let url = URL(string: text, relativeTo: base)?.absoluteURL,
            url.host?.lowercased() == base.host?.lowercased(), url.user == nil
        else { return nil }
        let ends = [base, url].map { "\($0.scheme ?? ""):\($0.port ?? ($0.scheme == "https" ? 443 : 80))" }
        return ends[0] == ends[1] || ends == ["http:80", "https:443"] ? url.absoluteString : nil
    }

    /// A GET without a message.
    private func request(_ message: JSONValue?, at endpoint: ToolEndpoint, token: APIKey?) async throws -> (
        request: HTTPClientRequest, key: APIKey?
    ) {
        var (request, key) = try await endpoint.request(posting: message ?? .null, token: token)
        let state = self.state.withLock { $0 }
        if message == nil { (request.method, request.body) = (.GET, nil) }
        request.url = state.postURL ?? request.url
        request.headers.replaceOrAdd(name: "Accept", value: "application/json, text/event-stream")
        if let session = state.session { request.headers.add(name: "Mcp-Session-Id", value: session) }
        if let version = state.version { request.headers.add(name: "MCP-Protocol-Version", value: version) }
        if let message, self.isStateless { request.headers.add(contentsOf: MCPHeaders.current.fields(for: message)) }
        return (request, key)
    }

    /// Follows the redirects that keep the method and the server, such as that from `/mcp` to `/mcp/`.
    private func follow(_ first: HTTPClientRequest) async throws -> HTTPClientResponse {
        var request = first
        var redirects = 0
        while true {
            let response = try await self.http.execute(request, deadline: .distantFuture)
            let followed: [UInt] = request.method == .GET ? [301, 302, 303, 307, 308] : [307, 308]
            guard followed.contains(response.status.code), redirects < Self.redirectsMax,
                let url = response.headers.first(name: "Location").flatMap({ Self.url($0, beside: request.url) })
            else { return response }
            _ = try await response.body.first(bytes: 4_096)
            request.url = url
            redirects += 1
        }
    }

    /// An authorization server that is only unavailable throws a `TokenOutage`.
    private func accessToken() async throws -> APIKey? {
        do { return try await self.tokens?.current() } catch let error as AgentError where error.has(.toolUnavailable) {
            throw error.refusing(Self.oauthCredential)
        }
    }

    /// `position` is the id of the last event of the stream that a GET continues.
    private func withResponse(
        to message: JSONValue?, at endpoint: ToolEndpoint, after position: String = "",
        _ read: (HTTPClientResponse, APIKey?) async throws -> Void
    ) async throws {
        var key: APIKey?
        func send() async throws -> HTTPClientResponse {
            var request: HTTPClientRequest
            (request, key) = try await self.request(message, at: endpoint, token: self.accessToken())
            if !position.isEmpty { request.headers.add(name: "Last-Event-ID", value: position) }
            return try await self.follow(request)
        }
        do {
            var response = try await send()
            if [401, 403].contains(response.status.code), let tokens = self.tokens {
                let challenge = response.headers.first(name: "WWW-Authenticate") ?? ""
                if await tokens.discard(key, after: response.status.code, challenge: challenge) {
                    response = try await send()
                }
            }
            guard (200..<300).contains(response.status.code) else {
                throw try await self.refusal(response, ofMessage: message != nil, at: endpoint, hiding: key)
            }
            try await read(response, key)
        } catch let error as AgentError {
            throw error
        } catch let outage as TokenOutage {
            // Without a token, the server has either not got the message or refused it.
            throw AgentError(.toolUnavailable, outage.message, hint: outage.hint)
                .withUnknownOutcome(if: !position.isEmpty)
                .temporary(if: true, pause: outage.pause)
                .unsent(if: message != nil)
        } catch {
            try Task.checkCancellation()
            let failure = NetworkFailure(error, hiding: key)
            throw AgentError(.toolUnavailable, "at \(endpoint.url): \(failure.message)", hint: failure.hint)
                .withUnknownOutcome(if: failure.mayHaveArrived || !position.isEmpty)
                .temporary(if: [.refused, .timeout, .droppedHandshake].contains(failure.kind))
                .unsent(if: message != nil && !failure.mayHaveArrived)
        }
    }

    private func refusal(
        _ response: HTTPClientResponse, ofMessage: Bool, at endpoint: ToolEndpoint, hiding key: APIKey?
    )
        async throws -> AgentError
    {
        let status = response.status.code
        let body = try await response.body.first(bytes: 4_096)
        let text = "answered HTTP \(status): \(excerpt(of: body, hiding: key))"
        let code = (try? JSON.decode(JSONValue.self, from: body))?["error"]?["code"]?.integer ?? 0
        let isUpgraded =
            !self.isStateless && self.state.withLock { $0.isInitialized } && Self.statelessRefusals.contains(code)
        let hasSession = self.state.withLock { $0.isInitialized && ($0.session ?? $0.postURL) != nil }
        switch status {
        // The specification has 404 for an unknown session, and many servers 400. The message has not been executed.
        case 400 where ofMessage && hasSession, 404 where ofMessage && hasSession:
            return AgentError(.mcpSessionExpired, text)
        // The server has dropped the older revisions since the handshake, which a new connection finds out.
        case 400 where ofMessage && isUpgraded: return AgentError(.mcpSessionExpired, text)
        case 300..<400:
            let target = response.headers.first(name: "Location")?.prefix { $0 != "?" } ?? ""
            return AgentError(
                .toolFailed, "redirects to \(excerpt(of: target.utf8, hiding: key)) with HTTP \(status)",
                hint: "only 307 and 308 within the same server are followed; set url to the final URL")
        case 401, 403:
            let hint =
                self.tokens != nil
                ? "check oauth.scope, and that the server trusts this authorization server"
                : endpoint.keySource.map { "check the key in \($0); if the server needs OAuth, set oauth instead" }
                    ?? "name a key with api_key_env, or OAuth client credentials with oauth"
            let credential = self.tokens == nil ? endpoint.credential : Self.oauthCredential
            return AgentError(.toolFailed, text, hint: hint)
                .refusing(response.headers.refusesCredential(at: status) ? credential : nil, status: status)
        default:
            return AgentError(.toolFailed, text).withUnknownOutcome(if: NetworkFailure.isUnanswered(status: status))
                .temporary(
                    if: MCPRetries.temporaryStatuses.contains(status),
                    pause: response.headers.retryAfter(isLimited: false))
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
