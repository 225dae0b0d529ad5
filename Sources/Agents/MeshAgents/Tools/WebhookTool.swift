internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshDocuments
internal import MeshJournal
internal import MeshModels
internal import MeshSandbox
internal import NIOCore
internal import NIOHTTP1

/// A tool that posts its arguments to a URL.
struct WebhookTool: ExternalTool {
    private struct Answer {
        let status: UInt
        let body: [UInt8]
        /// The server has not executed the request, and asks for it again after this time.
        let pause: Duration?
    }

    private static let retriesMax = 4
    private static let pauseMin = Duration.milliseconds(200)

    private let endpoint: ToolEndpoint
    private let userHeader: String?
    private var user: String?
    private var isOnce = false

    init(_ fields: FieldReader) throws {
        let endpoint = try ToolEndpoint(fields)
        let key = "end_user_header"
        self.endpoint = endpoint
        self.userHeader = try fields.newer(key) {
            guard let name = try fields.optional(key, as: String.self) else { return nil }
            guard endpoint.headers.leavesFree(name) else {
                throw fields.error(
                    key, "is not a header that can be set", hint: "use one of its own, such as X-End-User")
            }
            return name
        }
    }

    /// The tool for a run with this end user. With `isOnce`, the call must not be executed twice.
    func acting(for user: String?, isOnce: Bool) -> WebhookTool {
        var tool = self
        tool.user = user
        tool.isOnce = isOnce
        return tool
    }

    /// Percent-encodes what a header cannot hold, and what would make two names look alike.
    private static func headerValue(of name: String) -> String {
        name.utf8.map { byte in
            0x21..<0x7F ~= byte && byte != UInt8(ascii: "%")
                ? String(Unicode.Scalar(byte)) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }

    func call(
        _ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using environment: ToolEnvironment
    ) async throws -> String {
        let subject = "the webhook \(self.endpoint.url)"
        let (prepared, key): (HTTPClientRequest, APIKey?)
        do { (prepared, key) = try await self.endpoint.request(posting: arguments) } catch {
            throw AgentError(error.code, "\(subject) \(error.message)", hint: error.hint)
        }
        let deadline = ContinuousClock.now + timeout
        return try await ToolLimits.run(subject, within: timeout) {
            var request = prepared
            var key = key
            request.headers.add(name: "Idempotency-Key", value: idempotencyKey)
            if let header = self.userHeader, let user = self.user {
                request.headers.add(name: header, value: Self.headerValue(of: user))
                key?.sent = [arguments, .string(user)]
            }
            var answer = try await self.send(request, as: subject, hiding: key, using: environment.http)
            for _ in 0..<Self.retriesMax {
                // A call that times out has an unknown outcome, so the last try must have time for its answer.
                guard let pause = answer.pause, .now + pause + timeout / 10 < deadline else { break }
                try await Task.sleep(for: pause)
                answer = try await self.send(request, as: subject, hiding: key, using: environment.http)
            }
            let (status, body) = (answer.status, answer.body)
            guard (200..<300).contains(status) else {
                let detail = excerpt(of: ToolSecrets.redact(body), hiding: key)
                let hint =
                    answer.pause.map {
                        "it asks to wait for \($0); a call waits up to \(Self.retriesMax) times, within the tool's timeout"
                    }
                    ?? ((300..<400).contains(status) ? "redirects are not followed; set url to the final URL" : "")
                throw AgentError(.toolFailed, "\(subject) answered HTTP \(status): \(detail)", hint: hint)
                    .withUnknownOutcome(if: NetworkFailure.isUnanswered(status: status))
            }
            let isCut = key?.echoes != nil && body.count == ToolLimits.readBytesMax
            let shown = key?.redact(body, parts: false) ?? body
            return ToolLimits.text(of: shown.dropLast(isCut ? EchoFilter.tailBytes : 0))
        }
    }

    private func send(_ request: HTTPClientRequest, as subject: String, hiding key: APIKey?, using http: OutboundClient)
        async throws -> Answer
    {
        do {
            let response = try await http.execute(request, deadline: .distantFuture)
            await self.endpoint.reportRefusal(in: response, by: subject)
            // A gateway may answer with 503 after the server has executed the request.
            let mayRepeat = !self.isOnce || response.status.code != 503
            let pause = mayRepeat ? response.headers.askedPause(at: response.status.code) : nil
            return Answer(
                status: response.status.code, body: try await response.body.first(bytes: ToolLimits.readBytesMax),
                pause: pause.map { max($0, Self.pauseMin) })
        } catch {
            let failure = NetworkFailure(error, hiding: key)
            throw AgentError(.toolUnavailable, "\(subject): \(failure.message)", hint: failure.hint)
                .withUnknownOutcome(if: failure.mayHaveArrived)
        }
    }
}
