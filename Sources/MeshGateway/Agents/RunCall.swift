internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns

/// A checked `POST /v1/agents/{name}/run`.
struct RunCall: Sendable {
    enum Answer { case whole, accepted, events }

    private static let example = #"send JSON such as {"input": "Hello", "session": "ann"}"#

    var start: RunStart
    var answer: Answer
    var isEphemeral: Bool
    var lastEventID: String?
    var webhook: (url: String, secret: String)?
    /// The fields of the body other than the message and `on_busy`.
    let options: JSONObject
    /// The body had `query`, and gets Astromesh's answer.
    private var isAstromesh: Bool
    /// The answer has the note of the output.
    private let isExact: Bool

    init(_ request: RoutedRequest, for service: AgentService) throws(MeshError) {
        do { try AgentLimits.checkUnparsed(request.body, as: "the input", except: "files") } catch {
            throw MeshError(.tooLarge, error.message, hint: error.hint)
        }
        guard let body = (try? JSON.decode(JSONValue.self, from: request.body))?.object else {
            throw MeshError(.invalidArgument, "the body is not a JSON object", hint: Self.example)
        }
        self.isExact = request.headers[.exact] == "true"
        self.options = body.filter { !["input", "files", "on_busy"].contains($0.key) }
        self.isAstromesh = body["query"] != nil && body["input"] == nil
        let (inputField, sessionField) = self.isAstromesh ? ("query", "session_id") : ("input", "session")
        let known = [
            inputField, sessionField, "context", "budget", "files", "labels", "priority", "user", "on_busy", "delay_ms",
            "webhook", "webhook_secret", "base",
        ]
        // Astromesh ignores fields that it does not know.
        if !self.isAstromesh, let field = body.keys.sorted().first(where: { !known.contains($0) }) {
            throw MeshError(
                .invalidArgument, "the body has an unknown field '\(field.prefix(64))'",
                hint: nearest(to: field, among: known).map { "did you mean '\($0)'?" } ?? Self.example)
        }
        guard !self.isAstromesh || body["session"] == nil else {
            throw MeshError(
                .invalidArgument, "'session' does not go with 'query'",
                hint: "send 'input' with 'session', or 'query' with 'session_id'")
        }
        guard let input = body[inputField] else {
            throw MeshError(.invalidArgument, "the body lacks 'input'", hint: Self.example)
        }
        let session = try request.session(in: .object(body))
        let context = body["context"] ?? .null
        let user = body["user"] ?? .null
        guard user == .null || user.string != nil || self.isAstromesh else {
            throw MeshError(.invalidArgument, "'user' must be a string")
        }
        let userName = self.isAstromesh ? service.user(user == .null ? nil : user.text) : user.string
        guard context == .null || context.object != nil else {
            throw MeshError(.invalidArgument, "'context' must be an object")
        }

        guard let delivery = Delivery(rawValue: request.headers[.delivery] ?? "durable") else {
            throw MeshError(.invalidArgument, "Meshnode-Delivery is durable or ephemeral")
        }
        self.isEphemeral = delivery == .ephemeral
        self.lastEventID = request.lastEventID
        self.answer =
            if request.headers[.prefer]?.lowercased().contains("respond-async") == true {
                .accepted
            } else if request.headers[.accept]?.contains(EventStream.contentType) == true { .events } else { .whole }
        self.start = RunStart(
            agent: request["name"], input: input, variables: context.object?.dictionary ?? [:],
            session: session
                ?? (self.isAstromesh && !self.isEphemeral ? RunStart.defaultSession(of: userName) : nil),
            idempotencyKey: try request.idempotencyKey())
        self.start.user = userName
        self.start.providerKey = try request.providerKey()
        self.start.budget = try Self.budget(body["budget"] ?? .null)
        self.start.files = try Self.files(body["files"] ?? .null)
        if !self.isAstromesh { try self.readOptions(body) }
        if !self.isAstromesh { try self.readBase(body["base"] ?? .null) }
        if !self.isAstromesh { try self.readWebhook(body.filter { $0.value != .null }, of: request) }
        guard
            !self.isEphemeral
                || self.start.session == nil && self.start.idempotencyKey == nil && self.answer != .accepted
        else {
            throw MeshError(
                .invalidArgument,
                "an ephemeral run stores nothing, so it takes no session, Idempotency-Key or respond-async",
                hint: "leave that out, or leave out Meshnode-Delivery")
        }
    }

    private mutating func readOptions(_ body: JSONObject) throws(MeshError) {
        let priority = body["priority"] ?? .null
        let onBusy = body["on_busy"] ?? .null
        guard priority == .null || priority.integer != nil else {
            throw MeshError(.invalidArgument, "'priority' is a whole number from -1000 to 1000")
        }
        guard let choice = onBusy == .null ? .queue : onBusy.string.flatMap(RunStart.OnBusy.init) else {
            throw MeshError(.invalidArgument, "'on_busy' is queue, steer, interrupt or reject")
        }
        self.start.priority = priority.integer ?? 0
        self.start.onBusy = choice
        self.start.labels = try Self.labels(body["labels"] ?? .null)
        let json = body["delay_ms"] ?? .null
        guard let delay = json == .null ? 0 : json.integer, 0...Int(RunStart.delayMax) ~= delay else {
            throw MeshError(.invalidArgument, "'delay_ms' is a whole number from 0 to \(RunStart.delayMax), a year")
        }
        guard delay > 0 else { return }
        guard !self.isEphemeral, self.start.onBusy != .interrupt else {
            throw MeshError(.invalidArgument, "'delay_ms' does not go with an ephemeral run or on_busy 'interrupt'")
        }
        self.start.delay = UInt64(delay)
    }

    private mutating func readBase(_ json: JSONValue) throws(MeshError) {
        guard json != .null else { return }
        guard let name = json.string, !self.isEphemeral else {
            throw MeshError(.invalidArgument, "'base' must be the name of a base, and needs a durable run")
        }
        try AgentBases.check(name: name)
        self.start.base = name
    }

    private mutating func readWebhook(_ body: JSONObject, of request: RoutedRequest) throws(MeshError) {
        guard body["webhook"] ?? body["webhook_secret"] != nil else { return }
        guard let url = body["webhook"]?.string, !self.isEphemeral else {
            throw MeshError(.invalidArgument, "'webhook' must be a URL, and needs a durable run")
        }
        // The caller can compute the default, and its receiver learns nothing of the token.
        let token = request.headers[.authorization].flatMap(BearerToken.offered) ?? request.policy.adminToken
        let derived = token.map { Base64.encode(WebhookSignature.code(of: Array("webhook".utf8), key: Array($0.utf8))) }
        guard let secret = body["webhook_secret"].map(\.string) ?? derived,
            WebhookSignature.standard(of: [], secret: secret) != nil
        else {
            throw MeshError(
                .invalidArgument, "'webhook_secret' must be base64, optionally after whsec_",
                hint: "'openssl rand -base64 32' makes one")
        }
        self.webhook = (url, secret)
    }

    static func labels(_ json: JSONValue) throws(MeshError) -> [String: String] {
        guard json != .null else { return [:] }
        guard let members = json.object?.dictionary, members.values.allSatisfy({ $0.string != nil }) else {
            throw MeshError(
                .invalidArgument, "'labels' must be an object of strings", hint: #"such as {"order": "42"}"#)
        }
        return members.compactMapValues(\.string)
    }

    static func files(_ json: JSONValue) throws(MeshError) -> [ChatFile] {
        let example = #"write it as [{"name": "photo.png", "data": "BASE64"}], and optionally with "media_type""#
        guard let list = json == .null ? [] : json.array else {
            throw MeshError(.invalidArgument, "'files' must be a list", hint: example)
        }
        var files: [ChatFile] = []
        for (index, file) in list.enumerated() {
            guard let data = file["data"]?.string, let fields = file.object?.dictionary,
                fields.allSatisfy({ ["name", "data", "media_type"].contains($0) && ($1.string != nil || $1 == .null) })
            else { throw MeshError(.invalidArgument, "files[\(index)] is invalid", hint: example) }
            let name = file["name"]?.string
            let type = file["media_type"]?.string
            do { files.append(try ChatFile(data: data, name: name, mediaType: type, stem: "file-\(index + 1)")) } catch
            {
                throw MeshError(error.code, "files[\(index)]: \(error.message)", hint: error.hint)
            }
        }
        return files
    }

    private static func budget(_ json: JSONValue) throws(MeshError) -> Budget? {
        guard json != .null else { return nil }
        let members = json.object?.filter { $0.value != .null }
        let budget = Budget(
            tokens: json["tokens"]?.integer, cost: json["cost"]?.double, steps: json["steps"]?.integer,
            descendants: json["descendants"]?.integer)
        guard budget.limits.count == members?.count, budget.limits.allSatisfy({ $0 >= 0 }) else {
            throw MeshError(
                .invalidArgument, "'budget' is invalid",
                hint: #"write it as {"tokens": 10000, "cost": 0.5, "steps": 200, "descendants": 20}, with any of these"#
            )
        }
        return budget
    }

    /// The answer for a run that has ended or needs input.
    func response(for run: RunHistory) -> Response {
        guard !self.isAstromesh else { return .astromesh(run) }
        var view = run.view
        if self.isExact { view.exact = run.outputNote }
        return .json(view)
    }
}

extension HTTPField.Name {
    static let prefer = Self("Prefer") ?? .eTag
    static let keyPrefix = Self("Meshnode-Key-Prefix") ?? .eTag
    static let sessionKeyPrefix = Self("Meshnode-Session-Key-Prefix") ?? .eTag
}
