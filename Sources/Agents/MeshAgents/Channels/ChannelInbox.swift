internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
public import MeshEngine
internal import MeshJournal
internal import MeshModels
package import MeshPlacement
internal import MeshRuns
internal import MeshStore

/// The receiving side of an agent's channels of one type. Its callers have no token, so its errors reveal nothing.
public struct ChannelInbox: Sendable {
    package enum Receipt {
        case started([String], warnings: [String])
        /// No run has started, for this reason.
        case skipped(String)
        /// The event has come before, and its run has failed.
        case failed(String)
        /// The caller gets the run's answer as the response to its request.
        case awaited(String, warnings: [String])
        /// Slack's check of the URL.
        case challenge(String)
    }

    /// Events have no default, since GitHub does not send a refused one again.
    static let messageLimit = RateLimit(callsMax: 30, milliseconds: 60_000)
    private static let lackingSecret = MeshError(
        .unavailable, "this node lacks a secret of the channel",
        hint: "set the channel's variables for every node, or check its secrets with 'meshnode secrets list'")

    let agent: String
    /// Not empty. A request is offered, in order, to those whose secret has signed it.
    let channels: [Channel]
    let sessionPrefix: String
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
        guard channels.allSatisfy({ $0.forge == nil || $0.storedSecrets.count == $0.secrets.count }) else {
            throw MeshError(
                .invalidArgument, "a function's gitea or github channel needs a stored secret",
                hint: "give config.token as ${secret:NAME}")
        }
        guard channels.allSatisfy({ $0.kind != .whatsapp && $0.replyURL == nil }) else {
            throw MeshError(
                .invalidArgument, "a function's channel is gitea, github, slack, or a webhook without reply_url",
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
        if WebhookSignature.all(in: header).isEmpty { _ = try self.authenticate([], by: []) }
    }

    /// Starts a run for an event, or for each message. One that arrives again has the same run.
    package func receive(_ body: [UInt8], header: (String) -> String?, tools: ToolEnvironment) async throws -> Receipt {
        await SecretVault.fetchKeys(for: self.channels.flatMap(\.storedSecrets))
        let (signed, unread) = try self.authenticate(body, by: WebhookSignature.all(in: header))
        do { try AgentLimits.checkUnparsed(body, as: "the body") } catch {
            throw MeshError(.tooLarge, error.message, hint: error.hint)
        }
        let json = EventBody.json(of: body, type: header("Content-Type"))
        if signed[0].signature.scheme == .slack, let json {
            if json["type"] == "url_verification" { return .challenge(json["challenge"]?.text ?? "") }
            if json["ssl_check"] != nil { return .skipped("Slack's check of the certificate is no event") }
            if SlackEvent(body: json).isOwn { return .skipped("the event comes from the Slack app itself") }
        }
        let delivery = ChannelDelivery(inbox: self, signed: signed, unread: unread, json: json, http: tools.http)
        return try await delivery.receive(header: header)
    }

    /// Takes what has come over the Socket Mode connection of a Slack channel. Returns once its effect is durable.
    func receive(fromSocket payload: JSONValue, at index: Int, http: OutboundClient) async throws {
        guard let api = self.channels[index].slack else { return }
        _ = try await SlackInbox(inbox: self.acting(as: index), index: index, api: api, http: http).receive(payload)
    }

    /// Its runs and sessions are those of this channel's caller.
    func acting(as index: Int) -> ChannelInbox {
        var inbox = self
        inbox.service.caller = self.channels[index].caller
        return inbox
    }

    /// The body of a redelivery may differ, which a start would refuse.
    func earlierRun(of start: RunStart) async throws -> String? {
        let run = scoped(digest(self.agent, start.idempotencyKey ?? ""), to: self.service.caller.id)
        return try await self.service.record(of: run) == nil ? nil : run
    }

    /// Returns the channels that have signed the request, at least one, and those whose secret this node lacks.
    private func authenticate(_ body: [UInt8], by signatures: [WebhookSignature]) throws
        -> (signed: [ChannelDelivery.Signed], unread: [Int])
    {
        let secrets = self.channels.map { try? $0.secret?.read().revealSecret() }
        let unread = self.channels.indices.filter { self.channels[$0].secret != nil && secrets[$0] == nil }
        let offered = signatures.filter { $0.scheme != .gitlab || self.channels[0].kind == .webhook }
        var signed: [ChannelDelivery.Signed] = []
        var isStale = false
        for case (let index, let secret?) in secrets.enumerated() {
            let matching = offered.filter { $0.matches(body, secret: secret) }
            if let fresh = matching.first(where: \.isFresh) { signed.append((index, fresh)) }
            isStale = isStale || !matching.isEmpty
        }
        guard signed.isEmpty else { return (signed, unread) }
        guard !isStale else {
            throw MeshError(
                .unauthenticated, "the signature's timestamp is not within five minutes of this node's clock",
                hint: "sign each delivery with the current time in seconds")
        }
        guard unread.isEmpty else { throw Self.lackingSecret }
        throw MeshError(
            .unauthenticated, "the signature is missing or wrong",
            hint: "check that the sender has the channel's secret; "
                + "X-Hub-Signature-256 is 'sha256=' and the HMAC-SHA256 of the body, in hexadecimal; an event may have "
                + "Stripe-Signature, X-Slack-Signature, webhook-signature, svix-signature or X-Gitlab-Token instead")
    }

    func start(_ input: JSONValue, id: String, from sender: String, event: String? = nil, at index: Int)
        -> RunStart
    {
        var origin = ["type": self.channels[0].kind.rawValue, "id": id, "sender": sender].mapValues(JSONValue.string)
        (origin["event"], origin["index"]) = (event.map(JSONValue.string), index == 0 ? nil : .integer(index))
        let key = self.channels[index].idempotencyKey(of: id, from: sender)
        return RunStart(agent: self.agent, input: input, variables: ["channel": .object(origin)], idempotencyKey: key)
    }

    /// Above the limit, it throws, so that the service delivers the message again. Slack would not, and gets false.
    ///
    /// - Parameter rank: the channel's place among those with its secret, each of which counts by itself.
    func admits(_ start: RunStart, from sender: String, _ limit: RateLimit?, rank: Int = 0) async throws -> Bool {
        let kind = self.channels[0].kind
        let counter = kind.rawValue + (rank == 0 ? "" : "/\(rank)")
        do {
            try await limit?.admit(
                start.idempotencyKey ?? "", to: "the sender", name: digest(self.agent, counter, sender),
                using: self.service.actors)
            return true
        } catch let error as AgentError {
            // A request comes again as a whole, also with the messages that it has started before.
            if try await self.earlierRun(of: start) != nil { return true }
            guard kind != .slack else { return false }
            throw MeshError(.overloaded, error.message, hint: error.hint, retryAfter: .seconds(1))
        }
    }
}
