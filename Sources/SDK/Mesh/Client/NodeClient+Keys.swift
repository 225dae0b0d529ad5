internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshRuns
internal import NIOHTTP1

// Requests with an idempotency key: the caller's, a derived one, a slot's, or a random one.
extension NodeClient {
    /// An actor chooses the code of its refusal, so the code must not be taken for one of the node's.
    private struct Refused: Error { let error: AgentError }

    static let delayHeader = "Meshnode-Delay-Ms"
    private static let consumedKeysMax = 100
    /// Sending such a message again would bring back an actor that an operator has just erased.
    private static let erased = "was deleted before it had processed the message"

    /// Sends a request that has its effect once. If its outcome is unknown, the error's details have its key.
    ///
    /// - Parameters:
    ///   - request: a POST without the key.
    ///   - given: the caller's key.
    ///   - timeout: how long a call of an actor waits for its reply.
    ///   - prefix: gives the start of a run's random key. A message to an actor gets the key of a slot.
    func sendOnce(
        _ request: NodeAPI.Request, key given: String?, timeout: Duration? = nil, prefix: () async -> String = { "" }
    ) async throws -> NodeAPI.Answer {
        try await self.window.holding(
            request.path, bodyBytes: request.body?.count ?? 0,
            isOverHTTP: (self.failover.current.carrier as? NodeLink)?.isRefused() == true,
            timeout: timeout ?? Self.retryTime
        ) { waited in
            try await self.sendWithRoom(
                request, key: given, timeout: timeout.map { max($0 - waited, min($0, .milliseconds(1))) },
                prefix: prefix)
        }
    }

    /// `/accounts/ann` for `/v1/call/accounts/ann?method=pay`, and likewise for a send. Nil for a signal.
    private static func actor(in target: String) -> String? {
        guard target.hasPrefix("/v1/call/") || target.hasPrefix("/v1/send/") else { return nil }
        return String(Substring(target.utf8.dropFirst("/v1/call".utf8.count).prefix { $0 != UInt8(ascii: "?") }))
    }

    private func sendWithRoom(
        _ request: NodeAPI.Request, key given: String?, timeout: Duration?, prefix: () async -> String
    ) async throws -> NodeAPI.Answer {
        let keys = given == nil ? DerivedKeys.current : nil
        let delay = request.headers.first { $0.0 == Self.delayHeader }?.1 ?? ""
        let began = ContinuousClock.now
        var (left, consumed) = (timeout, 0)
        while true {
            let derived = keys?.take(path: request.path, delay: delay, body: request.body ?? [])
            let slot =
                given == nil && derived == nil && !request.path.hasPrefix("/v1/agents/")
                ? self.slots.take(for: Self.actor(in: request.path)) : nil
            var key = given ?? derived?.text ?? slot?.key
            if key == nil { key = await prefix() + UUID().uuidString }
            var keyed = request
            keyed.headers.append(try Self.idempotency(key))
            if let left { keyed.headers.append(("Meshnode-Deadline-Ms", "\(left.timerMilliseconds)")) }
            let limit = .milliseconds(left?.timerMilliseconds ?? 0) + NodeAPI.silenceDefault
            var accepted: String?
            do {
                let answer: NodeAPI.Answer = try await self.retrying { node in
                    accepted = nil
                    do { return try await node.send(keyed, timeout: limit) } catch NodeFailure.refused(let answer) {
                        accepted = (try? JSON.decode(ExactJSON.self, from: answer.body))?["error"]?["accepted"]?.string
                        guard answer.status.code == 422, accepted == "yes" else { throw NodeFailure.refused(answer) }
                        throw Refused(error: AgentError(status: 422, body: answer.body, at: node.address))
                    }
                }
                if let derived, request.path.hasPrefix("/v1/agents/"),
                    let run = (try? JSON.decode(ExactJSON.self, from: answer.body))?["id"]?.string
                {
                    keys?.noteStart(of: run, with: derived)
                }
                if let slot { self.slots.giveBack(slot) }
                return answer
            } catch let refused as Refused {
                if let derived { keys?.noteFailure(of: derived) }
                if let slot { self.slots.giveBack(slot) }
                throw refused.error
            } catch var error as AgentError {
                if error.code == "deadline_exceeded" || error.has(.connectionFailed) {
                    error.exactDetails = ["idempotency_key": .string(key ?? "")]
                } else if let derived, accepted == "no" {
                    keys?.giveBack(derived)
                } else if let derived, accepted == "yes", ["handler_failed", "overloaded"].contains(error.code) {
                    keys?.noteFailure(of: derived)
                }
                // An earlier execution has sent this message, and it has ended without an effect.
                guard derived != nil, error.has(.conflict), accepted == "yes", let timeout else { throw error }
                guard !error.message.contains(Self.erased) else { throw error }
                left = timeout - (.now - began)
                consumed += 1
                guard let left, left > .zero, consumed <= Self.consumedKeysMax else { throw error }
            }
        }
    }
}
