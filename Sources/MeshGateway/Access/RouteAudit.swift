internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshPlacement
internal import Synchronization

/// Writes the requests of one route to the audit log.
///
/// The router asks for it, so a route cannot forget it: one that only admins may use, and that is no `GET`, is recorded as
/// `admin.request` unless the table says otherwise.
final class RouteAudit: Sendable {
    private enum Rule {
        /// The code that makes the change records it, since that knows what has changed.
        case elsewhere
        case changesNothing
        case always(AuditEntry.Action)
        /// Other roles use the route for their own data.
        case ofAdmins(AuditEntry.Action)
        /// Like `ofAdmins`. Programs write their own data as admins too, so each gets one entry a minute for that.
        case store(AuditEntry.Action)
        /// If the message may change a schedule or another system actor.
        case message
        /// If an admin names another owner.
        case forOwner
        /// By the verb after an actor's path.
        case unblocking
    }

    private static let table: [(rule: Rule, routes: String)] = [
        (.elsewhere, "POST /v1/definitions, DELETE /v1/definitions/{name}, POST /v1/workflows/register"),
        (.elsewhere, "POST /v1/rag/pipelines, PUT /v1/rag/pipelines/{name}, DELETE /v1/rag/pipelines/{name}"),
        (.elsewhere, "PUT /v1/drafts/{name}, POST /v1/drafts/{name}/run, PUT /v1/agents/{name}/version"),
        (.elsewhere, "POST /v1/apikeys, PATCH /v1/apikeys/{name}, DELETE /v1/apikeys/{name}, DELETE /v1/users/{user}"),
        (.elsewhere, "PUT /v1/secrets/{name}, DELETE /v1/secrets/{name}"),
        (.elsewhere, "POST /v1/projects/{name}/switch"),
        (.elsewhere, "POST /v1/keys, POST /v1/keys/{key}/use, DELETE /v1/keys/{key}"),
        (.elsewhere, "POST /v1/members/{node}/drain, DELETE /v1/members/{node}/drain, POST /v1/members/{node}/evict"),
        (.elsewhere, "POST /v1/settings, POST /v1/leave, POST /v1/recover, POST /v1/resume"),
        (.changesNothing, "POST /v1/drafts, POST /v1/agents/{name}/check"),
        (.always(.meshFounded), "POST /v1/init"),
        (.always(.backupTaken), "POST /v1/backup"),
        (.always(.backupRecorded), "POST /v1/backup/record"),
        (.always(.scheduleSet), "PUT /v1/schedules/{name}"),
        (.always(.scheduleDeleted), "DELETE /v1/schedules/{name}"),
        (.always(.schedulePaused), "POST /v1/schedules/{name}/pause"),
        (.always(.scheduleResumed), "POST /v1/schedules/{name}/resume"),
        (.always(.scheduleRun), "POST /v1/schedules/{name}/run"),
        (.always(.queuePaused), "POST /v1/agents/{name}/pause"),
        (.always(.queueResumed), "POST /v1/agents/{name}/resume"),
        (.always(.runsCanceled), "POST /v1/runs/cancel"),
        (.always(.runsRetried), "POST /v1/runs/retry"),
        (.always(.runsDeleted), "POST /v1/runs/delete"),
        (.ofAdmins(.runsDeleted), "DELETE /v1/runs/{id}, DELETE /v1/responses/{id}"),
        (.always(.deadLettersReplayed), "POST /v1/deadletters/replay"),
        (.always(.deadLettersPurged), "POST /v1/deadletters/purge"),
        (.always(.actorErased), "DELETE /v1/state/**"),
        (.always(.actorRestarted), "POST /v1/definitions/{name}/restart"),
        (.always(.actorPatched), "PATCH /v1/state/**"),
        (.always(.actorPinned), "POST /v1/actor-types/{name}/pin"),
        (.unblocking, "POST /v1/actors/**"),
        (.message, "POST /v1/send/**, POST /v1/call/**"),
        (.store(.dataWritten), "POST /v1/import"),
        (.always(.documentStored), "POST /v1/rag/ingest, PUT /v1/rag/pipelines/{name}/documents"),
        (.always(.documentDeleted), "DELETE /v1/rag/pipelines/{name}/documents"),
        (.store(.dataWritten), "PUT /v1/kv/**, PUT /v1/artifacts/**, PUT /v1/agents/{name}/files/**"),
        (.ofAdmins(.dataWritten), "PUT /v1/agents/{name}/sessions/{session}/workspace"),
        (.always(.dataWritten), "PUT /v1/agents/{name}/bases/{base}/workspace, POST /v1/agents/{name}/bases/{base}"),
        (.always(.dataDeleted), "DELETE /v1/agents/{name}/bases/{base}"),
        (.store(.dataDeleted), "DELETE /v1/kv/**, DELETE /v1/artifacts/**, DELETE /v1/agents/{name}/files/**"),
        (.ofAdmins(.dataDeleted), "DELETE /v1/agents/{name}/files, DELETE /v1/agents/{name}/sessions/{session}"),
        (.ofAdmins(.dataDeleted), "POST /v1/agents/{name}/sessions/{session}/rewind"),
        (.ofAdmins(.dataDeleted), "DELETE /v1/memory/{name}/history/{session}, DELETE /v1/memory/{name}/episodic"),
        (.ofAdmins(.dataDeleted), "DELETE /v1/memory/{name}/semantic"),
        (.forOwner, "POST /v1/agents/{name}/run"),
        (.always(.toolExecuted), "POST /v1/tools/execute"),
        (.always(.eventRaised), "POST /v1/events"),
    ]

    /// The table by route, such as `POST /v1/init`.
    private static let rules: [Substring: Rule] = Dictionary(
        uniqueKeysWithValues: table.flatMap { row in row.routes.split(separator: ", ").map { ($0, row.rule) } })

    /// The parameters, and fields of a body, that an entry keeps.
    private static let kept = """
        agent status owner label labels version since until stalled trial parent namespace run shared ids prefix \
        pipeline source tool_name name cron force taken_at_ms
        """.split(separator: " ").map(String.init)
    /// Nothing can erase the log, so it only notes that these were given.
    private static let personal = ["user", "session", "q"]
    /// The built-in actors that hold only the data of programs.
    private static let plainActors: Set<Substring> = ["echo", "counter", "register", "queue"]

    private let route: Route
    private let rule: Rule
    /// When each credential got its entry, within the last minute.
    private let recent = Mutex<[String: ContinuousClock.Instant]>([:])

    /// Nil if no request of the route is an administrative change.
    init?(_ route: Route) {
        let name = "\(route.method.rawValue) \(route.path)"[...]
        let listed = Self.rules[name]
        guard let rule = listed ?? (route.access == .admin && route.method != .get ? .always(.adminRequest) : nil)
        else { return nil }
        if case .changesNothing = rule { return nil }
        self.route = route
        self.rule = rule
    }

    /// Whether a reserved path is that of a built-in actor whose messages are not recorded.
    static func holdsOnlyData(_ path: ActorPath) -> Bool {
        path.segments.dropFirst().first.map(Self.plainActors.contains) ?? false
    }

    func respond(to request: RoutedRequest) async throws -> Response {
        guard let log = request.policy.audit, let entry = self.entry(for: request) else {
            return try await self.route.handler(request)
        }
        return try await log.recording([entry]) {
            try await self.route.handler(request)
        } made: {
            $0.status.code < 400 ? [entry] : []
        }
    }

    private func action(of request: RoutedRequest) -> AuditEntry.Action? {
        switch self.rule {
        case .elsewhere, .changesNothing: return nil
        case .always(let action): return action
        case .ofAdmins(let action): return request.caller.role == .admin ? action : nil
        case .forOwner: return request.caller.role == .admin && request.query["owner"] != nil ? .adminRequest : nil
        case .unblocking:
            let actions: [String: AuditEntry.Action] = [
                "retry": .actorRetried, "skip": .actorSkipped, "restore": .actorRestored,
            ]
            return actions[request.actorAndVerb.verb]
        case .message:
            guard let path = try? ActorPath(request["**"]), path.isReserved,
                let kind = path.segments.dropFirst().first, !Self.holdsOnlyData(path)
            else { return nil }
            let isRead = kind == "schedule" && (try? JSON.decode(JSONValue.self, from: request.body)) == ["read": true]
            return isRead ? nil : .actorMessaged
        case .store(let action):
            guard request.caller.role == .admin else { return nil }
            guard request.query["namespace"] ?? request.query["owner"] == nil else { return action }
            let credential = request.caller.credential
            let since = ContinuousClock.now - .seconds(60)
            return self.recent.withLock { recent in
                if let last = recent[credential], last > since { return nil }
                recent = recent.filter { $0.value > since }
                recent[credential] = .now
                return action
            }
        }
    }

    private func entry(for request: RoutedRequest) -> AuditEntry? {
        guard let action = self.action(of: request) else { return nil }
        // A message to an actor is its own business.
        let body = action == .actorMessaged ? nil : try? JSON.decode(JSONValue.self, from: request.body)
        func value(_ name: String) -> String? {
            request.repeated[name]?.joined(separator: ",") ?? body?[name].flatMap { $0 == .null ? nil : $0.text }
        }
        func short(_ text: String) -> String { String(String.UnicodeScalarView(text.unicodeScalars.prefix(512))) }
        guard !self.route.query.contains("dry_run") || !Self.isDryRun(request, body) else { return nil }
        var (subject, definition) = self.subject(of: request)
        if action == .documentStored, definition == nil, let name = value("pipeline") {
            subject = RAGSpec.key(of: name)
            definition = RAGSpec.key(of: name)
        }
        var entry = AuditEntry(action, short(subject))
        entry.details["route"] = .string("\(self.route.method.rawValue) \(self.route.path)")
        for name in Self.kept { entry.details[name] = value(name).map { .string(short($0)) } }
        for name in Self.personal where value(name) != nil { entry.details[name] = true }
        if self.route.path.hasSuffix("{id}") { entry.details["run"] = .string(short(request["id"])) }
        if self.route.path.contains("{base}") { entry.details["base"] = .string(short(request["base"])) }
        let namespaces = request.policy.namespaces
        if [.actorPatched, .actorRetried, .actorSkipped, .actorRestored].contains(action) {
            definition = (try? ActorPath(subject)).flatMap { namespaces?.mesh.allDefinitions.resolve($0)?.name }
        }
        if let definitions = namespaces?.mesh.allDefinitions { entry.hideUsersActors(among: definitions) }
        if action == .actorPinned { definition = request["name"] }
        entry.namespace =
            request.caller.namespace ?? request.value("namespace")
            ?? request.value("owner").flatMap { namespaces?.namespace(ofOwner: $0) }
            ?? definition.flatMap { namespaces?.namespace(of: $0) }
        return entry
    }

    /// As `RunQuery` reads it, which refuses a second value.
    private static func isDryRun(_ request: RoutedRequest, _ body: JSONValue?) -> Bool {
        request.query["dry_run"] == "true" || body?["dry_run"].map { ($0.array?.first ?? $0).text } == "true"
    }

    /// `definition` is the key of the definition that it belongs to.
    private func subject(of request: RoutedRequest) -> (subject: String, definition: String?) {
        let path = self.route.path
        let root = String(path.dropFirst("/v1/".count).prefix { $0 != "/" })
        if path.contains("{name}") {
            let kinds = [
                "agents": "agent", "memory": "agent", "schedules": "schedule", "definitions": "actor",
                "rag": "ragpipeline", "actor-types": "actor",
            ]
            let key = (kinds[root] ?? root) + "/" + request["name"]
            return (key, key)
        }
        guard path.hasSuffix("**") else { return (root, nil) }
        var rest = (try? request.name()) ?? request["**"]
        if case .unblocking = self.rule { rest.removeLast(request.actorAndVerb.verb.count + 1) }
        return (["kv", "artifacts"].contains(root) ? root + "/" + rest : "/" + rest, nil)
    }
}
