internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshDocuments
internal import MeshKnowledge
internal import MeshModels
internal import MeshRuns
internal import MeshServices
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// The methods of Slack's Web API that a channel calls as its bot.
struct SlackAPI: Sendable {
    private static let passingErrors = [
        "ratelimited", "rate_limited", "internal_error", "fatal_error", "service_unavailable", "request_timeout",
    ]

    let token: APIKey.Source
    private let url: Endpoint

    init(_ config: FieldReader?) throws {
        self.url = try config?.optional("api_url") ?? Endpoint("https://slack.com/api")
        self.token = try Self.secret("bot_token", in: config, sentTo: self.url)
    }

    /// Without the field, the variable is `SLACK_` and the field's name.
    static func secret(_ field: String, in config: FieldReader?, sentTo url: Endpoint? = nil) throws -> APIKey.Source {
        guard let config, try config.has(field) else { return .environment("SLACK_" + field.uppercased()) }
        return try config.channelSecret(field, sentTo: url)
    }

    /// Slack reports most errors with the status 200.
    @discardableResult
    func call(_ method: String, _ body: JSONValue, within timeout: Duration, using http: OutboundClient) async throws
        -> JSONValue
    {
        let token = try await self.token.resolve()
        var request = HTTPClientRequest(
            posting: body, to: self.url.appending("/" + method), key: token, in: "Authorization")
        request.headers.replaceOrAdd(name: "Content-Type", value: "application/json; charset=utf-8")
        var failure = Failure(method: method, cause: "")
        do {
            let (status, wait, bytes) = try await withTimeout(timeout) { [request] in
                let response = try await http.execute(request, deadline: .distantFuture)
                let bytes = try await response.body.first(bytes: 1 << 20)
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

        var description: String { "Slack's \(self.method) failed: \(self.cause)" }
    }
}

/// The content of a message that the bot posts.
struct SlackMessage {
    /// Slack allows 12,000 characters of Markdown in a message, and 3,000 in a section.
    private static let answerLengthMax = 8_000
    private static let sectionLengthMax = 2_500
    private static let sectionsMax = 4
    /// An update takes 4,000 bytes of `text`, and escaping makes up to five of one.
    private static let noticeBytesMax = 700
    /// These would notify everyone.
    private static let broadcasts = ["<!channel", "<!here", "<!everyone", "<!subteam"]

    /// For notifications. Slack finds the mentions of a message here.
    var text: String
    var blocks: [JSONValue]

    /// A long answer becomes several messages.
    static func answer(_ text: String) -> [SlackMessage] {
        let chunks = Chunker(size: self.answerLengthMax).chunks(of: text)
        return (chunks.isEmpty ? ["(no answer)"] : chunks).map { chunk in
            let quiet = self.broadcasts.reduce(chunk) { $0.replacing($1, with: "<\u{200B}" + $1.dropFirst()) }
            return SlackMessage(text: self.escaped(chunk), blocks: [["type": "markdown", "text": .string(quiet)]])
        }
    }

    static func notice(_ text: String) -> SlackMessage {
        SlackMessage(text: self.escaped(text), blocks: [self.section(text)])
    }

    /// With `outcome`, which is in Slack's markup, the question is closed.
    static func question(_ question: Question, of run: String, outcome: String? = nil) -> SlackMessage {
        let parts = Chunker(size: self.sectionLengthMax).chunks(of: question.prompt)
        var message = SlackMessage(
            text: self.escaped(String(decoding: question.prompt.utf8.prefix(self.noticeBytesMax), as: UTF8.self)),
            blocks: parts.prefix(self.sectionsMax).map(self.section))
        let isAnswerable = (question.isForEndUser == true || !question.slackApprovers.isEmpty) && self.fits(question)
        let note =
            outcome
            ?? (!isAnswerable
                ? "This is answered in the dashboard, or with `meshnode runs resume \(run.prefix(12))`."
                : question.takesButtons ? nil : "Reply in this thread to answer.")
        if let note {
            message.blocks.append(["type": "context", "elements": [["type": "mrkdwn", "text": .string(note)]]])
            return message
        }
        let buttons = [("approve", "Approve", "primary"), ("reject", "Reject", "danger")].map {
            action, title, style -> JSONValue in
            [
                "type": "button", "action_id": .string(action), "style": .string(style),
                "text": ["type": "plain_text", "text": .string(title)], "value": .string("\(run) \(question.id)"),
            ]
        }
        message.blocks.append(["type": "actions", "elements": .array(buttons)])
        return message
    }

    /// Nobody should approve what they cannot read.
    static func fits(_ question: Question) -> Bool {
        Chunker(size: self.sectionLengthMax).chunks(of: question.prompt).count <= self.sectionsMax
    }

    static func escaped(_ text: String) -> String {
        text.replacing("&", with: "&amp;").replacing("<", with: "&lt;").replacing(">", with: "&gt;")
    }

    private static func section(_ text: String) -> JSONValue {
        ["type": "section", "text": ["type": "plain_text", "text": .string(text), "emoji": false]]
    }
}

extension Question {
    var takesButtons: Bool { self.schema["type"] == "boolean" }
}
