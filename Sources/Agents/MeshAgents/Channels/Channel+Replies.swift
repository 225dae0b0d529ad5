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
        guard let origin = run.variables["channel"],
            let channel = self.filter({ $0.kind.rawValue == origin.string(at: "type") })
                .dropFirst(Swift.max(0, origin["index"]?.integer ?? 0)).first,
            case (let id, let sender) = (origin.string(at: "id"), origin.string(at: "sender")),
            run.id == scoped(digest(run.agent, channel.idempotencyKey(of: id, from: sender)), to: channel.caller.id)
        else { return try await answer() }
        func send(_ bodies: [JSONValue], as name: String) async throws {
            for (index, body) in bodies.enumerated() {
                _ = try await run.step("reply", name: channel.kind.rawValue, key: "\(name)/\(index)") { step in
                    try await channel.deliver(body, key: step.idempotencyKey, using: http)
                }
            }
        }
        let output: JSONValue
        do { output = try await answer() } catch let error as AgentError where channel.kind == .whatsapp {
            // The error's message is for operators. The run fails with it, also if the notice cannot be sent.
            let notice = "There is no answer, because the run \(run.id.prefix(12)) has failed with \(error.code)."
            try? await send(WhatsApp.bodies(of: notice, to: sender), as: "notice")
            throw error
        }
        let reply: JSONValue = ["id": .string(id), "sender": .string(sender), "run": .string(run.id), "output": output]
        let bodies =
            channel.kind == .whatsapp
            ? WhatsApp.bodies(of: output.text, to: sender) : channel.replyURL == nil ? [] : [reply]
        try await send(bodies, as: "reply")
        return output
    }
}

extension Channel {
    private static let triesMax = 4

    /// Returns the status. Only failures that may pass are retried.
    fileprivate func deliver(_ body: JSONValue, key: String, using http: OutboundClient) async throws -> UInt {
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
