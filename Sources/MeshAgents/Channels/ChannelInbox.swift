internal import MeshAPI
internal import MeshCore
public import MeshEngine
internal import MeshModels
internal import MeshRuns

/// The receiving side of one channel of one agent. Its callers have no token, so its errors reveal nothing.
public struct ChannelInbox: Sendable {
    private let agent: String
    private let channel: Channel
    private let sessionPrefix: String
    private let service: AgentService

    /// Without a name, the agent is the only one that has a channel of this type.
    public init(_ type: String, of agent: String?, service: AgentService, memory: MemoryService) throws {
        let names = agent.map { [$0] } ?? service.agents().map(\.name)
        let found = names.compactMap { name in
            (try? memory.spec(of: name))?.channels.first { $0.kind.rawValue == type }.map { (name, $0) }
        }
        guard found.count == 1 else {
            throw MeshError(
                .notFound, "there is no such channel",
                hint: "give an agent spec.channels, and use /v1/agents/NAME/channels/TYPE/webhook")
        }
        (self.agent, self.channel) = found[0]
        self.sessionPrefix = agent == nil ? Channel.Kind.sharedPrefix : self.channel.kind.sessionPrefixes[0]
        self.service = service
    }

    /// Whether the caller gets the answer as the response to its request.
    public var answersInline: Bool { self.channel.kind == .webhook && self.channel.replyURL == nil }

    /// WhatsApp's check that the webhook belongs to the app.
    public func acceptsSubscription(token: String) throws -> Bool {
        guard let source = self.channel.whatsApp?.verifyToken else { return false }
        return Channel.isEqual(token, try Self.configured { try source.read().revealSecret() })
    }

    /// Starts a run for each message, and returns their ids. A message that arrives again has the same run.
    public func receive(_ body: [UInt8], signature: String) async throws -> [String] {
        guard Channel.isEqual(signature, try Self.configured { try self.channel.signature(of: body) }) else {
            throw MeshError(
                .unauthenticated, "the signature is missing or wrong",
                hint: "X-Hub-Signature-256 is 'sha256=' and the HMAC-SHA256 of the body, in hexadecimal")
        }
        var runs: [String] = []
        for message in try self.channel.messages(in: body) {
            let key = self.channel.idempotencyKey(of: message.id, from: message.sender)
            do {
                try await self.channel.limit.admit(
                    key, to: "the sender", name: digest(self.agent, self.channel.kind.rawValue, message.sender),
                    using: self.service.actors)
            } catch let error as AgentError {
                // WhatsApp would send the whole request again, with the messages of other senders.
                guard self.channel.kind == .webhook else { continue }
                throw MeshError(.overloaded, error.message, hint: error.hint, retryAfter: .seconds(1))
            }
            let origin: JSONValue = [
                "type": .string(self.channel.kind.rawValue), "id": .string(message.id),
                "sender": .string(message.sender),
            ]
            var start = RunStart(
                agent: self.agent, input: .string(message.text), variables: ["channel": origin],
                session: self.sessionPrefix + message.sender + (message.session.map { ":" + $0 } ?? ""),
                idempotencyKey: key)
            start.user = self.service.user(message.sender)
            runs.append(try await self.service.start(start))
        }
        return runs
    }

    private static func configured(_ read: () throws -> String) throws(MeshError) -> String {
        do { return try read() } catch {
            throw MeshError(
                .unavailable, "this node lacks a secret of the channel",
                hint: "set the channel's variables for every node")
        }
    }
}
