internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshModels
internal import MeshSupport

/// Keeps one Slack app connected in Socket Mode, and passes its events and clicks on.
///
/// An envelope is acknowledged only after `deliver` has returned. Slack sends any other event again.
struct SlackSocket: Sendable {
    /// Why a connection must be replaced.
    private enum Ending: Sendable {
        /// Slack is about to close it, and goes on sending until then.
        case refresh
        case disabled
        case broken
    }

    private static let timeout = Duration.seconds(15)
    /// Slack's warning comes about ten seconds before it closes a connection.
    private static let overlap = Duration.seconds(15)
    /// A connection that ends sooner counts as a failure, so that no loop opens connections without a pause.
    private static let lifetimeMin = Duration.seconds(10)
    private static let pauseMax = Duration.seconds(30)
    private static let disabled = ChannelTrouble(
        text: "Socket Mode is turned off for its app", fix: "turn it on in the app's settings, or remove app_token")

    let api: SlackAPI
    let appToken: APIKey.Source
    let http: OutboundClient
    let logger: Logger
    /// Returns once the payload's effect is durable.
    let deliver: @Sendable (_ payload: JSONValue) async throws -> Void
    /// Gets nil when a connection has opened.
    let report: @Sendable (ChannelTrouble?) -> Void

    /// Runs until the task is cancelled.
    func run() async {
        await withDiscardingTaskGroup { group in
            var failures = 0
            while !Task.isCancelled {
                var asked = Duration.zero
                do {
                    let socket = try await self.connect()
                    self.report(nil)
                    let opened = ContinuousClock.now
                    let (endings, end) = AsyncStream.makeStream(of: Ending.self, bufferingPolicy: .bufferingOldest(1))
                    group.addTask { await self.serve(socket) { end.yield($0) } }
                    if await endings.first(where: { _ in true }) == .disabled { self.report(Self.disabled) }
                    failures = opened.duration(to: .now) < Self.lifetimeMin ? failures + 1 : 0
                } catch {
                    guard !Task.isCancelled else { return }
                    self.report(Self.trouble(error))
                    asked = (error as? SlackAPI.Failure)?.retryAfter ?? .zero
                    failures += 1
                }
                let backoff = failures == 0 ? .zero : min(.milliseconds(125 << min(failures, 10)), Self.pauseMax)
                try? await Task.sleep(for: max(backoff, min(asked, .seconds(3_600))))
            }
        }
    }

    /// Returns once Slack has said hello.
    private func connect() async throws -> OutboundSocket {
        let token = try await self.appToken.resolve()
        let url = try await self.api.socketURL(for: token, within: Self.timeout, using: self.http)
        let socket = try await OutboundSocket(to: url)
        let silence = MeshError(.unavailable, "Slack has sent no hello")
        let bytes = try await withTimeout(Self.timeout, throwing: silence) { try await socket.receive() }
        let first = (try? JSON.decode(JSONValue.self, from: bytes)) ?? .null
        guard first["type"] != "hello" else { return socket }
        guard first["reason"] != "link_disabled" else {
            throw MeshError(.unavailable, Self.disabled.text, hint: Self.disabled.fix)
        }
        let reason = first["reason"]?.string.map { excerpt(of: $0.utf8, hiding: token) }
        throw reason.map { MeshError(.unavailable, "Slack has ended the connection with \($0)") } ?? silence
    }

    /// Reads the connection until it has closed, also after `end` was called.
    ///
    /// Slack does not send a click again, so what has arrived by then is still taken.
    private func serve(_ socket: OutboundSocket, end: @Sendable (Ending) -> Void) async {
        let queues = ConversationQueues()
        await withDiscardingTaskGroup { group in
            do {
                var isEnding = false
                while true {
                    let bytes = try await socket.receive()
                    guard let message = try? JSON.decode(JSONValue.self, from: bytes) else { continue }
                    if message["envelope_id"] != nil {
                        let conversation = Self.conversation(of: message)
                        guard try await queues.add(bytes, to: conversation) else { continue }
                        group.addTask {
                            while !Task.isCancelled, let next = queues.next(of: conversation) {
                                await self.take(next, from: socket)
                            }
                        }
                    } else if message["type"] == "disconnect", !isEnding {
                        isEnding = true
                        socket.close(after: Self.overlap)
                        end(message["reason"] == "link_disabled" ? .disabled : .refresh)
                    }
                }
            } catch {
                self.logger.debug("a connection to Slack has ended", metadata: ["reason": "\(error)"])
            }
            socket.close()
            end(.broken)
        }
    }

    private func take(_ bytes: [UInt8], from socket: OutboundSocket) async {
        guard let envelope = try? JSON.decode(JSONValue.self, from: bytes), let id = envelope["envelope_id"] else {
            return
        }
        do {
            try await self.deliver(envelope["payload"] ?? .null)
            socket.send(text: JSON.encode(["envelope_id": id] as JSONValue))
        } catch {
            guard !Task.isCancelled else { return }
            self.logger.warning("an event from Slack was not taken", metadata: ["reason": "\(plainText(of: error))"])
        }
    }

    private static func conversation(of envelope: JSONValue) -> String {
        let message = SlackEvent(body: envelope["payload"] ?? .null).message
        let conversation = message.map { $0.isDirect ? $0.thread.directSession : $0.thread.session }
        return conversation ?? envelope.string(at: "envelope_id")
    }

    private static func trouble(_ error: any Error) -> ChannelTrouble {
        let (text, hint): (String, String) =
            switch error {
            case let failure as SlackAPI.Failure where failure.isRefusal:
                (failure.description, "give app_token an app-level token with the scope connections:write")
            case let failure as NetworkFailure: (failure.message, failure.hint)
            case let failure as MeshError: (failure.message, failure.hint)
            case let failure as AgentError: (failure.message, failure.hint)
            default: (plainText(of: error), "")
            }
        return ChannelTrouble(text: text, fix: hint.isEmpty ? "check that this node can reach Slack" : hint)
    }
}
