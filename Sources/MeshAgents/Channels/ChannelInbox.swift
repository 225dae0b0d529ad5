internal import MeshAPI
package import MeshCore
internal import MeshDocuments
public import MeshEngine
internal import MeshModels
internal import MeshRuns
internal import MeshStore

/// The receiving side of an agent's channels of one type. Its callers have no token, so its errors reveal nothing.
public struct ChannelInbox: Sendable {
    package enum Receipt {
        case started([String])
        /// The event has come before, and its run has failed.
        case failed(String)
        /// The caller gets the run's answer as the response to its request.
        case awaited(String)
        /// Slack's check of the URL.
        case challenge(String)
    }

    /// Events have no default, since GitHub does not send a refused one again.
    static let messageLimit = RateLimit(callsMax: 30, milliseconds: 60_000)
    private static let lackingSecret = MeshError(
        .unavailable, "this node lacks a secret of the channel",
        hint: "set the channel's variables for every node, or check its secrets with 'meshnode secrets list'")

    let agent: String
    /// Not empty. A request belongs to the first whose secret has signed it.
    let channels: [Channel]
    private let sessionPrefix: String
    private(set) var service: AgentService

    /// Without a name, the agent is the only one that has a channel of this type. Teams' channels do not count.
    public init(_ type: String, of agent: String?, service: AgentService) throws {
        let names = agent.map { [$0] } ?? service.agents().map(\.name)
        let found: [(String, [Channel])] = names.compactMap { name in
            let definition = service.actors.mesh.definition(named: AgentCatalog.key(of: name))
            let channels =
                (try? definition.map(Self.channels))?.filter {
                    $0.kind.rawValue == type && (agent != nil || $0.team == nil)
                } ?? []
            return channels.isEmpty ? nil : (name, channels)
        }
        guard found.count == 1 else {
            throw MeshError(
                .notFound, "there is no such channel",
                hint: "give an agent spec.channels, and use /v1/agents/NAME/channels/TYPE/webhook")
        }
        (self.agent, self.channels) = found[0]
        self.sessionPrefix = agent == nil ? Channel.Kind.sharedPrefix : self.channels[0].kind.sessionPrefixes[0]
        self.service = service
    }

    static func channels(of definition: ActorDefinition) throws -> [Channel] {
        if case .named(AgentDefinitions.kind, let spec) = definition.handler {
            return try AgentSpec(compiled: spec).channels
        }
        if let flow = FlowSpec(definition) { return flow.channels }
        return try Self.document(ofFunction: definition).decode(Function.self).channels
    }

    struct Function: Decodable {
        var metadata: JSONValue
        var channels: [Channel]
    }

    static func document(ofFunction definition: ActorDefinition) -> Document {
        // The namespace says whose secrets the channels name.
        let metadata: JSONValue = ["namespace": definition.namespace.map(JSONValue.string) ?? .null]
        return Document(["metadata": metadata, "channels": definition.json?["channels"] ?? []])
    }

    /// Except in Slack, a reply is a step of the run, which the node cannot add to a worker's function.
    package static func check(function definition: ActorDefinition) throws {
        let channels = try Self.channels(of: definition)
        // A worker could otherwise have the node's own token sent to an address of its choice.
        guard channels.allSatisfy({ $0.slack == nil || $0.storedSecrets.count == $0.secrets.count }) else {
            throw MeshError(
                .invalidArgument, "a function's slack channel needs stored secrets",
                hint: "give config.bot_token, and config.signing_secret or config.app_token, as ${secret:NAME}")
        }
        guard channels.allSatisfy({ $0.kind != .whatsapp && $0.replyURL == nil }) else {
            throw MeshError(
                .invalidArgument, "a function's channel is slack, or a webhook without reply_url",
                hint: "give the channel to a flow that calls the function")
        }
    }

    /// WhatsApp's check that the webhook belongs to the app.
    public func acceptsSubscription(token: String) async throws -> Bool {
        await SecretVault.fetchKeys(for: self.channels.flatMap(\.storedSecrets))
        return try self.channels.compactMap(\.whatsApp?.verifyToken).contains { source in
            guard let expected = try? source.read().revealSecret() else { throw Self.lackingSecret }
            return Channel.isEqual(token, expected)
        }
    }

    /// Refuses a request that no secret can have signed, so that its body need not be read.
    package func checkIsSigned(_ header: (String) -> String?) throws {
        if WebhookSignature(header) == nil { _ = try self.authenticate([], by: nil) }
    }

    /// Starts a run for an event, or for each message. One that arrives again has the same run.
    package func receive(_ body: [UInt8], header: (String) -> String?, tools: ToolEnvironment) async throws -> Receipt {
        await SecretVault.fetchKeys(for: self.channels.flatMap(\.storedSecrets))
        let (signature, index) = try self.authenticate(body, by: WebhookSignature(header))
        var inbox = self
        inbox.service.caller = self.channels[index].caller
        return try await inbox.receive(body, signature, at: index, header: header, http: tools.http)
    }

    /// Takes what has come over the Socket Mode connection of a Slack channel. Returns once its effect is durable.
    func receive(fromSocket payload: JSONValue, at index: Int, http: OutboundClient) async throws {
        guard let api = self.channels[index].slack else { return }
        var inbox = self
        inbox.service.caller = self.channels[index].caller
        _ = try await SlackInbox(inbox: inbox, index: index, api: api, http: http).receive(payload)
    }

    private func receive(
        _ body: [UInt8], _ signature: WebhookSignature, at index: Int, header: (String) -> String?, http: OutboundClient
    )
        async throws -> Receipt
    {
        do { try AgentLimits.checkUnparsed(body, as: "the body") } catch {
            throw MeshError(.tooLarge, error.message, hint: error.hint)
        }
        let channel = self.channels[index]
        let json = EventBody.json(of: body, type: header("Content-Type"))
        if signature.scheme == .slack, let json {
            if json["type"] == "url_verification" { return .challenge(json["challenge"]?.text ?? "") }
            // Slack checks the certificate of a command's URL with a request that is no event.
            if json["ssl_check"] != nil || SlackEvent(body: json).isOwn { return .started([]) }
        }
        if let api = channel.slack {
            guard signature.scheme == .slack, let json else {
                throw MeshError(.invalidArgument, "this channel takes only the requests of Slack")
            }
            return .started(try await SlackInbox(inbox: self, index: index, api: api, http: http).receive(json))
        }
        // GitHub's scheme does not sign the delivery id, so that must not turn a message into an event.
        if channel.kind == .webhook,
            signature.scheme != .github || signature.id != nil && (try? channel.messages(in: json)) == nil
        {
            return try await self.receive(event: json, named: header("X-GitHub-Event"), signature, at: index)
        }
        var runs: [String] = []
        for message in try channel.messages(in: json) {
            var given = self.start(.string(message.text), id: message.id, from: message.sender, at: index)
            given.session = self.sessionPrefix + message.sender + (message.session.map { ":" + $0 } ?? "")
            given.user = self.service.user(message.sender)
            let fields = ["id": message.id, "sender": message.sender, "text": message.text].mapValues(JSONValue.string)
            guard
                let start = try channel.rules.applying(
                    to: given, event: (channel.kind == .webhook ? json : nil) ?? .object(fields)),
                try await self.admits(start, from: message.sender, channel.limit ?? Self.messageLimit)
            else { continue }
            runs.append(try await self.service.start(start))
        }
        guard !runs.isEmpty else { return .started([]) }
        return channel.kind == .webhook && channel.replyURL == nil ? .awaited(runs[0]) : .started(runs)
    }

    private func receive(event: JSONValue?, named name: String?, _ signature: WebhookSignature, at index: Int)
        async throws -> Receipt
    {
        guard let event else {
            throw MeshError(
                .invalidArgument, "the event is neither JSON nor a form", hint: "let the sender post application/json")
        }
        let isSlack = signature.scheme == .slack
        let sender = signature.scheme.rawValue
        let own = isSlack ? event["event_id"] ?? event["trigger_id"] : event["id"]
        let id = signature.id ?? own?.string ?? digest(event.json)
        let type = isSlack ? (event["event"] ?? event)["type"] ?? event["command"] : event["type"]
        let given = self.start(
            event, id: id, from: sender, event: signature.scheme == .github ? name : type?.string, at: index)
        if let run = try await self.earlierRun(of: given) {
            let latest = try await self.service.latest(of: run)
            return try await self.service.find(latest, detail: .none)?.status == .failed
                ? .failed(latest) : .started([run])
        }
        guard var start = try self.channels[index].rules.applying(to: given, event: event) else { return .started([]) }
        start.isNeverResent = true
        _ = try await self.admits(start, from: sender, self.channels[index].limit)
        return .started([try await self.service.start(start)])
    }

    /// The body of a redelivery may differ, which a start would refuse.
    func earlierRun(of start: RunStart) async throws -> String? {
        let run = scoped(digest(self.agent, start.idempotencyKey ?? ""), to: self.service.caller.id)
        return try await self.service.record(of: run) == nil ? nil : run
    }

    private func authenticate(_ body: [UInt8], by signature: WebhookSignature?) throws -> (WebhookSignature, Int) {
        let secrets = self.channels.map { try? $0.secret?.read().revealSecret() }
        guard let signature,
            let index = secrets.firstIndex(where: { $0.map { signature.matches(body, secret: $0) } ?? false })
        else {
            let isLacking = zip(self.channels, secrets).contains { $0.secret != nil && $1 == nil }
            guard !isLacking else { throw Self.lackingSecret }
            throw MeshError(
                .unauthenticated, "the signature is missing or wrong",
                hint: "check that the sender has the channel's secret; "
                    + "X-Hub-Signature-256 is 'sha256=' and the HMAC-SHA256 of the body, in hexadecimal; "
                    + "an event may have Stripe-Signature, X-Slack-Signature, webhook-signature or svix-signature instead"
            )
        }
        guard signature.isFresh else {
            throw MeshError(
                .unauthenticated, "the signature's timestamp is not within five minutes of this node's clock",
                hint: "sign each delivery with the current time in seconds")
        }
        return (signature, index)
    }

    func start(_ input: JSONValue, id: String, from sender: String, event: String? = nil, at index: Int)
        -> RunStart
    {
        var origin = ["type": self.channels[0].kind.rawValue, "id": id, "sender": sender].mapValues(JSONValue.string)
        (origin["event"], origin["index"]) = (event.map(JSONValue.string), index == 0 ? nil : .integer(index))
        let key = self.channels[index].idempotencyKey(of: id, from: sender)
        return RunStart(agent: self.agent, input: input, variables: ["channel": .object(origin)], idempotencyKey: key)
    }

    func admits(_ start: RunStart, from sender: String, _ limit: RateLimit?) async throws -> Bool {
        let kind = self.channels[0].kind
        do {
            try await limit?.admit(
                start.idempotencyKey ?? "", to: "the sender", name: digest(self.agent, kind.rawValue, sender),
                using: self.service.actors)
            return true
        } catch let error as AgentError {
            // WhatsApp would send the whole request again, with the messages of other senders.
            guard kind == .webhook else { return false }
            throw MeshError(.overloaded, error.message, hint: error.hint, retryAfter: .seconds(1))
        }
    }
}
