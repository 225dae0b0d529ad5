internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import MeshRuns
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

extension [Channel] {
    /// Sends the answer of a run that a channel has started to its sender. Sending is a step, so it survives a crash.
    func replying(to run: RunContext, using http: OutboundClient, _ answer: () async throws -> JSONValue) async throws
        -> JSONValue
    {
        guard let origin = run.variables["channel"], let channel = self.channel(of: origin),
            case (let id, let sender) = (origin.string(at: "id"), origin.string(at: "sender")),
            run.id == scoped(digest(run.agent, channel.idempotencyKey(of: id, from: sender)), to: channel.caller.id)
        else { return try await answer() }
        let output = try await answer()
        for (index, body) in channel.replies(with: output, of: run.id, to: origin).enumerated() {
            _ = try await run.step("reply", name: channel.kind.rawValue, key: "reply/\(index)") { step in
                try await channel.deliver(body, key: step.idempotencyKey, using: http)
            }
        }
        return output
    }

    /// - Parameter origin: the variable `channel` of a run that a message has started.
    func channel(of origin: JSONValue) -> Channel? {
        self.filter { $0.kind.rawValue == origin.string(at: "type") }
            .dropFirst(Swift.max(0, origin["index"]?.integer ?? 0)).first
    }
}

extension Channel {
    private static let triesMax = 4

    var sendsReplies: Bool { self.kind == .whatsapp || self.replyURL != nil }

    /// The bodies that give a run's output to the sender of its message.
    func replies(with output: JSONValue, of run: String, to origin: JSONValue) -> [JSONValue] {
        if self.kind == .whatsapp { return WhatsApp.bodies(of: output.text, to: origin.string(at: "sender")) }
        return self.sendsReplies ? [Self.reply(of: run, to: origin, ["output": output])] : []
    }

    /// The bodies that say that there is no answer. They have only the error's code, since its message is for operators.
    func notices(of code: String, in run: String, to origin: JSONValue) -> [JSONValue] {
        let cause = code == AgentError.canceled.code ? "was canceled" : "has failed with \(code)"
        let text = "There is no answer, because the run \(run.prefix(12)) \(cause)."
        if self.kind == .whatsapp { return WhatsApp.bodies(of: text, to: origin.string(at: "sender")) }
        return [Self.reply(of: run, to: origin, ["error": ["code": .string(code), "message": .string(text)]])]
    }

    private static func reply(of run: String, to origin: JSONValue, _ outcome: JSONObject) -> JSONValue {
        let message: JSONObject = [
            "id": .string(origin.string(at: "id")), "sender": .string(origin.string(at: "sender")), "run": .string(run),
        ]
        return .object(message.merging(outcome) { $1 })
    }

    /// Returns the status. Only failures that may pass are retried.
    func deliver(_ body: JSONValue, key: String, using http: OutboundClient) async throws -> UInt {
        guard let url = try self.whatsApp?.messagesURL() ?? self.replyURL else { return 0 }
        await SecretVault.fetchKeys(for: self.storedSecrets)
        let token = try self.whatsApp?.accessToken.read()
        var request = HTTPClientRequest(posting: body, to: url, key: token, in: "Authorization")
        request.headers.add(name: "Idempotency-Key", value: key)
        if token == nil, let signature = try self.signature(of: JSON.encode(body)) {
            request.headers.add(name: "X-Hub-Signature-256", value: signature)
        }
        var cause = ""
        for attempt in 0..<Self.triesMax {
            if attempt > 0 { try await Task.sleep(for: .milliseconds(250 << (2 * attempt - 2))) }
            do {
                let (status, answer) = try await withTimeout(.seconds(15)) { [request] in
                    let response = try await http.execute(request, deadline: .distantFuture)
                    let bytes = try await response.body.first(bytes: 4_096)
                    return (response.status.code, bytes)
                }
                if (200..<300).contains(status) { return status }
                cause = "HTTP \(status): \(excerpt(of: answer, hiding: token))"
                if status < 500, status != 429 { break }
            } catch {
                try Task.checkCancellation()
                cause = error is TimedOut ? "it did not answer" : NetworkFailure(error, hiding: token).message
            }
        }
        throw AgentError(.channelFailed, "the answer could not be sent to \(url): \(cause)")
    }
}
