internal import AsyncHTTPClient
internal import Logging
package import MeshAPI
internal import MeshCapabilities
internal import MeshCore
package import MeshEngine
package import MeshJournal
internal import MeshMailboxes
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// Delivers the webhooks of a format that is not one post of the run.
package protocol WebhookSender: Sendable {
    /// `state` is kept until a day after the run has ended, also if this throws.
    func send(_ run: RunHistory, to webhook: RunWebhook, as service: AgentService, state: inout [UInt8]?) async throws
}

/// An error of a `WebhookSender` whose receiver may have asked for a pause.
package protocol WebhookFailure: Error {
    var retryAfter: Duration? { get }
}

/// The actor that posts to one webhook of a run.
///
/// Each turn sends the run as it is then, so a receiver never gets an older state after a newer one. A failure sends the
/// message again with a delay, and the mesh repeats a turn whose node has died.
package struct WebhookDelivery: Sendable {
    package typealias Body = @Sendable (AgentService, RunView, _ format: String) async throws -> JSONValue
    /// Returns the value of `webhook-signature`.
    package typealias Signer = @Sendable (_ content: [UInt8], _ secret: String) -> String?

    private enum Outcome {
        /// With `isLast`, no further message is expected.
        case delivered(isLast: Bool)
        /// There is nothing to send now.
        case skipped
        case failed(String, triesMax: Int, asked: Duration? = nil)
    }

    /// The pauses double from one second, so the last try comes after about 68 minutes.
    private static let triesMax = 13
    /// The most tries for a start's `webhook`, as Standard Webhooks asks. With the longest pause, these take about
    /// three days.
    private static let patientTriesMax = 22
    private static let pauseMax: UInt64 = 10 * 3_600_000
    /// A receiver that restarts is no news, so the run shows a failure only after so many.
    private static let quietFailures = 3
    /// In place of `failures`, it asks the actor to forget its state.
    private static let forgetting = -1
    private static let stateKey = "sender"
    private static let timeout = Duration.seconds(15)
    /// In milliseconds: how long the actor keeps its state after the last delivery, and half of the first pause.
    private static let forgetAfter: UInt64 = 86_400_000
    private static let pauseUnit: UInt64 = 500

    private let service: AgentService
    private let body: Body
    private let sign: Signer
    private let senders: [String: any WebhookSender]

    /// `senders` are by their format.
    package init(
        _ engine: Engine, loading body: @escaping Body, signing sign: @escaping Signer,
        senders: [String: any WebhookSender] = [:]
    ) {
        self.service = engine.service(for: .admin)
        self.body = body
        self.sign = sign
        self.senders = senders
    }

    package var meshExtension: MeshExtension {
        let execution = HandlerKind.Execution.hosted(Handler(delivery: self), activationsMax: 256) { _ in
            ActorPlacement()
        }
        let kind = HandlerKind(name: SystemPath.webhook.rawValue, execution: execution, idleTimeout: .milliseconds(100))
        return MeshExtension(handlers: [kind])
    }

    private func deliver(_ message: RunWebhook.Message, state: inout ActorState) async -> Outcome {
        var triesMax = max(Self.triesMax, message.failures >= Self.triesMax ? Self.patientTriesMax : 0)
        do {
            let wanted = try await self.service.push.webhooks(of: message.run) { $0 == message.webhook }
            guard let webhook = wanted.first else { return .skipped }
            let isStandard = webhook.format == RunWebhook.runFormat
            if isStandard { triesMax = Self.patientTriesMax }
            // The receiver gets what the run's caller reads.
            let owner = try await self.service.record(of: message.run)?.owner
            let service = self.service.engine.service(for: owner == nil ? .admin : Caller(id: owner, role: .invoker))
            if let sender = self.senders[webhook.format] {
                let run = try await service.run(service.latest(of: message.run))
                try await sender.send(run, to: webhook, as: service, state: &state[Self.stateKey])
                return .delivered(isLast: run.end != nil)
            }
            guard let (body, headers) = try await self.content(of: webhook, for: message.run, service) else {
                return .skipped
            }
            let status = try await self.post(body, to: webhook.url, headers: headers)
            guard !(200..<300).contains(status) else { return .delivered(isLast: false) }
            let mayPass = isStandard ? status != 410 : status >= 500 || status == 408 || status == 429
            return .failed("HTTP \(status)", triesMax: mayPass ? triesMax : 0)
        } catch let error as MeshError where error.code == .notFound {
            return .skipped
        } catch let error as any WebhookFailure {
            return .failed("\(error)", triesMax: triesMax, asked: error.retryAfter)
        } catch {
            return .failed(
                error is TimedOut ? "no response within \(Self.timeout)" : plainText(of: error), triesMax: triesMax)
        }
    }

    private func post(_ body: [UInt8], to url: String, headers: [String: String]) async throws -> Int {
        var request = HTTPClientRequest(url: url)
        request.method = .POST
        for (name, value) in headers { request.headers.add(name: name, value: value) }
        request.body = .bytes(ByteBuffer(bytes: body))
        return try await withTimeout(Self.timeout) { [request] in
            try await AddressGuard(allowing: self.service.settings.pushHosts).send(request, bodyBytesMax: 1_024).status
        }
    }

    /// Nil if the run is at work again. It then sends another message later.
    private func content(of webhook: RunWebhook, for id: String, _ service: AgentService) async throws -> (
        [UInt8], [String: String]
    )? {
        var headers = webhook.headers
        guard let secret = headers.removeValue(forKey: Webhooks.secretKey) else {
            return (JSON.encode(try await self.body(service, service.run(id).view, webhook.format)), headers)
        }
        let run = try await service.run(service.latest(of: id))
        guard run.record.lineage?.next == nil, run.end != nil || !run.questions.isEmpty else { return nil }
        let event = digest(run.id, String(run.record.created), run.end == nil ? run.questions.map(\.id).joined() : "")
        let (body, time): ([UInt8], _) = (JSON.encode(run.view), String(wallClock() / 1_000))
        (headers["webhook-id"], headers["webhook-timestamp"]) = (event, time)
        headers["webhook-signature"] = self.sign("\(event).\(time).".utf8 + body, secret)
        return (body, headers)
    }

    /// The message to itself, if one is needed.
    private func followUp(to message: RunWebhook.Message, after outcome: Outcome, hasState: Bool) async
        -> (message: RunWebhook.Message, pause: UInt64)?
    {
        var next = message
        let subject = message.webhook == RunWebhook.slackFormat ? "a message to Slack" : "a webhook"
        switch outcome {
        case .skipped:
            next.failures = Self.forgetting
            return hasState ? (next, Self.forgetAfter) : nil
        case .delivered(let isLast):
            if message.failures >= Self.quietFailures {
                await self.warn(message, "\(subject) has since been delivered")
            }
            next.failures = Self.forgetting
            return isLast && hasState ? (next, Self.forgetAfter) : nil
        case .failed(let reason, let triesMax, let asked):
            next.failures += 1
            guard next.failures >= triesMax else {
                if next.failures == Self.quietFailures {
                    await self.warn(message, "\(subject) was not delivered yet, and is tried again: \(reason)")
                }
                let backoff = Self.pauseUnit << UInt64(next.failures)
                return (next, min(max(backoff, asked?.wholeMilliseconds ?? 0), Self.pauseMax))
            }
            self.service.logger.warning(
                "a push notification was not delivered", metadata: ["run": "\(message.run)", "reason": "\(reason)"])
            await self.warn(message, "\(subject) was not delivered, and is not tried again: \(reason)")
            next.failures = Self.forgetting
            return hasState ? (next, Self.forgetAfter) : nil
        }
    }

    private func warn(_ message: RunWebhook.Message, _ text: String) async {
        guard SystemPath.isSegment(message.run) else { return }
        _ = try? await self.service.actors.call(
            SystemPath.run(message.run), RunActor.Command.warn(RunWarning(at: nil, text)), as: Ignored.self)
    }

    private struct Handler: SharedHandler {
        let delivery: WebhookDelivery

        func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure)
            -> TurnAnswer
        {
            guard let message = try? JSON.decode(RunWebhook.Message.self, from: envelope.message.body),
                (WebhookDelivery.forgetting..<WebhookDelivery.patientTriesMax).contains(message.failures)
            else {
                throw .refused(MeshError(.invalidArgument, "\(path) takes messages from its run only", accepted: .yes))
            }
            guard message.failures != WebhookDelivery.forgetting else {
                state[WebhookDelivery.stateKey] = nil
                return TurnAnswer([])
            }
            let outcome = await self.delivery.deliver(message, state: &state)
            if case .failed = outcome, Task.isCancelled { throw .crashed("the node stopped the delivery") }
            guard
                let (next, pause) = await self.delivery.followUp(to: message, after: outcome, hasState: !state.isEmpty)
            else {
                return TurnAnswer([])
            }
            var again = TurnAnswer.Sending(to: path, JSON.encode(next))
            again.start = .after(pause)
            return TurnAnswer([], sendings: [again])
        }
    }
}
