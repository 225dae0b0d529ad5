internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshDocuments
internal import MeshKnowledge
internal import MeshModels
internal import MeshServices
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// The methods of Slack's Web API that a channel calls.
struct SlackAPI: Sendable {
    /// For a page of a conversation's messages.
    private static let answerBytesMax = 8 << 20
    private static let passingErrors = [
        "ratelimited", "rate_limited", "internal_error", "fatal_error", "service_unavailable", "request_timeout",
    ]

    let token: APIKey.Source
    /// With it, the channel uses Socket Mode.
    let appToken: APIKey.Source?
    let url: Endpoint

    init(_ config: FieldReader?) throws {
        let url: Endpoint = try config?.optional("api_url") ?? Endpoint("https://slack.com/api")
        self.url = url
        self.token = try Self.secret("bot_token", in: config, sentTo: url)
        self.appToken = try config?.newer("app_token") {
            try config?.has("app_token") == true ? Self.secret("app_token", in: config, sentTo: url) : nil
        }
    }

    /// Without the field, the variable is `SLACK_` and the field's name.
    static func secret(_ field: String, in config: FieldReader?, sentTo url: Endpoint? = nil) throws -> APIKey.Source {
        guard let config, try config.has(field) else { return .environment("SLACK_" + field.uppercased()) }
        return try config.channelSecret(field, sentTo: url)
    }

    /// Calls a method that takes JSON.
    @discardableResult
    func call(_ method: String, _ body: JSONValue, within timeout: Duration, using http: OutboundClient) async throws
        -> JSONValue
    {
        let token = try await self.token.resolve()
        return try await Self.send(self.request(method, body, token), as: method, token, within: timeout, using: http)
    }

    /// Calls a method that takes only a query or a form.
    func call(
        _ verb: HTTPMethod, _ method: String, _ arguments: [String: String], within timeout: Duration,
        using http: OutboundClient
    ) async throws -> JSONValue {
        let token = try await self.token.resolve()
        let form = arguments.map { "\($0)=\(percentEncoded($1))" }.sorted().joined(separator: "&")
        var request = self.request(method, [:], token)
        request.method = verb
        request.headers.replaceOrAdd(name: "Content-Type", value: "application/x-www-form-urlencoded")
        request.body = verb == .GET ? nil : .bytes(ByteBuffer(string: form))
        if verb == .GET { request.url += (request.url.contains("?") ? "&" : "?") + form }
        return try await Self.send(request, as: method, token, within: timeout, using: http)
    }

    /// Returns the URL for one connection of Socket Mode.
    func socketURL(for appToken: APIKey, within timeout: Duration, using http: OutboundClient) async throws -> String {
        let method = "apps.connections.open"
        let request = self.request(method, [:], appToken)
        let answer = try await Self.send(request, as: method, appToken, within: timeout, using: http)
        return try self.checked(answer.string(at: "url"), from: method)
    }

    /// Refuses a URL from Slack that is less protected than the API itself.
    func checked(_ url: String, from method: String) throws(Failure) -> String {
        let schemes = ["https://", "wss://"] + (self.url.url.hasPrefix("http://") ? ["http://", "ws://"] : [])
        guard schemes.contains(where: url.hasPrefix) else {
            throw Failure(method: method, cause: "its answer has no URL with TLS", isRefusal: true)
        }
        return url
    }

    private func request(_ method: String, _ body: JSONValue, _ token: APIKey) -> HTTPClientRequest {
        var request = HTTPClientRequest(
            posting: body, to: self.url.appending("/" + method), key: token, in: "Authorization")
        request.headers.replaceOrAdd(name: "Content-Type", value: "application/json; charset=utf-8")
        return request
    }

    /// Slack reports most errors with the status 200.
    private static func send(
        _ request: HTTPClientRequest, as method: String, _ token: APIKey, within timeout: Duration,
        using http: OutboundClient
    ) async throws -> JSONValue {
        var failure = Failure(method: method, cause: "")
        do {
            let (status, wait, bytes) = try await withTimeout(timeout) {
                let response = try await http.execute(request, deadline: .distantFuture)
                let bytes = try await response.body.first(bytes: Self.answerBytesMax)
                return (response.status.code, response.headers.retryAfter(), bytes)
            }
            let answer = try? JSON.decode(JSONValue.self, from: bytes)
            if let answer, answer["ok"] == true { return answer }
            let code = answer?["error"]?.string.map { excerpt(of: $0.utf8, hiding: token) }
            failure.cause = code ?? "HTTP \(status)"
            failure.retryAfter = wait
            failure.isRefusal = status == 200 && code.map(Self.passingErrors.contains) == false
        } catch {
            try Task.checkCancellation()
            failure.cause = error is TimedOut ? "it did not answer" : NetworkFailure(error, hiding: token).message
        }
        throw failure
    }

    struct Failure: WebhookFailure, CustomStringConvertible {
        var method: String
        var cause: String
        /// Slack has understood the request, and would refuse it again.
        var isRefusal = false
        var retryAfter: Duration?

        var description: String {
            "Slack's \(self.method) failed: \(self.cause)" + (self.fix.map { "; \($0)" } ?? "")
        }

        /// For the usual mistakes with the bot token. `SlackSocket` names the fix for the app token.
        private var fix: String? {
            guard !self.method.hasPrefix("apps.") else { return nil }
            switch self.cause {
            case "invalid_auth", "not_allowed_token_type", "token_revoked", "token_expired", "account_inactive":
                return "give bot_token the app's current Bot User OAuth Token"
            case "missing_scope":
                let scope = ["chat": "chat:write", "files": "files:write"].first { self.method.hasPrefix($0.key) }
                return scope.map { "add the scope \($0.value) to the app, and install it again" }
            case "not_in_channel": return "invite the app to the channel"
            default: return nil
            }
        }
    }
}
