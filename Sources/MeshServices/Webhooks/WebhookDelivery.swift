internal import AsyncHTTPClient
internal import Logging
package import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshStore
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// The actor that posts to one webhook of a run. It has no state.
///
/// Each turn sends the run as it is then, so a receiver never gets an older state after a newer one. A failure sends the
/// message again with a delay, and the mesh repeats a turn whose node has died.
package struct WebhookDelivery: Sendable {
    package typealias Body = @Sendable (RunView, _ format: String) -> JSONValue
    /// A body that needs more than the run's view.
    package typealias LoadedBody = @Sendable (AgentService, RunView, _ format: String) async throws -> JSONValue

    /// The pauses double from one second, so the last try comes after about 68 minutes.
    private static let triesMax = 13
    private static let timeout = Duration.seconds(15)

    private let service: AgentService
    private let body: LoadedBody

    package init(_ engine: Engine, body: @escaping Body) { self.init(engine, loading: { body($1, $2) }) }

    package init(_ engine: Engine, loading body: @escaping LoadedBody) {
        self.service = engine.service(for: .admin)
        self.body = body
    }

    package var meshExtension: MeshExtension {
        let execution = HandlerKind.Execution.hosted(Handler(delivery: self), activationsMax: 256) { _ in
            ActorPlacement()
        }
        let kind = HandlerKind(name: SystemPath.webhook.rawValue, execution: execution, idleTimeout: .milliseconds(100))
        return MeshExtension(handlers: [kind])
    }

    /// Returns why another try is needed, or nil if none is.
    private func deliver(_ message: RunWebhook.Message) async -> String? {
        do {
            let wanted = try await self.service.push.webhooks(of: message.run) { $0 == message.webhook }
            guard let webhook = wanted.first else { return nil }
            let body = try await self.body(self.service, self.service.run(message.run).view, webhook.format)
            var request = HTTPClientRequest(url: webhook.url)
            request.method = .POST
            for (name, value) in webhook.headers { request.headers.add(name: name, value: value) }
            request.body = .bytes(ByteBuffer(bytes: JSON.encode(body)))
            let status = try await withTimeout(Self.timeout) { [request] in
                try await AddressGuard(allowing: self.service.settings.pushHosts).send(request, bodyBytesMax: 1_024)
                    .status
            }
            guard status < 500, status != 408, status != 429 else { return "HTTP \(status)" }
            if !(200..<300).contains(status) { self.report(message, "HTTP \(status)") }
            return nil
        } catch let error as MeshError where error.code == .notFound {
            return nil
        } catch {
            return error is TimedOut ? "no response within \(Self.timeout)" : plainText(of: error)
        }
    }

    private func report(_ message: RunWebhook.Message, _ reason: String) {
        self.service.logger.warning(
            "a push notification was not delivered", metadata: ["run": "\(message.run)", "reason": "\(reason)"])
    }

    private struct Handler: SharedHandler {
        let delivery: WebhookDelivery

        func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure)
            -> TurnAnswer
        {
            guard var message = try? JSON.decode(RunWebhook.Message.self, from: envelope.message.body),
                (0..<WebhookDelivery.triesMax).contains(message.failures)
            else {
                throw .refused(MeshError(.invalidArgument, "\(path) takes messages from its run only", accepted: .yes))
            }
            guard let reason = await self.delivery.deliver(message) else { return TurnAnswer([]) }
            guard !Task.isCancelled else { throw .crashed("the node stopped the delivery") }
            message.failures += 1
            guard message.failures < WebhookDelivery.triesMax else {
                self.delivery.report(message, reason)
                return TurnAnswer([])
            }
            var again = TurnAnswer.Sending(to: path, JSON.encode(message))
            again.start = .after(500 << UInt64(message.failures))
            return TurnAnswer([], sendings: [again])
        }
    }
}
