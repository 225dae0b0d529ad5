internal import HTTPTypes
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal

extension Route {
    /// What a caller with a namespace may reach through the route, if its role allows that.
    package enum Teams {
        /// The route concerns the whole mesh.
        case closed
        /// The handler reaches data only through the caller's `AgentService`, or limits itself to `Caller.namespace`.
        case scoped
        /// `{name}` is an agent of the namespace. Sharing an agent shares neither its data nor control of it.
        case ownAgent
        /// Like `ownAgent`, but the files of the caller's own session with a shared agent are open too.
        case files
        case ownSchedule
        /// `**` is the path of one of the namespace's actors.
        case ownActor
    }

    var isOpenToTeams: Bool { self.access == .anyone || self.teams != .closed }

    func admit(_ caller: Caller) throws(AccessError) {
        guard let namespace = caller.namespace, !self.isOpenToTeams else { return }
        throw AccessError(
            .forbidden, "a caller in the namespace \(namespace) may not use \(self.method.rawValue) \(self.path)",
            hint: Self.alternatives["\(self.method.rawValue) \(self.path)"]
                ?? "it concerns the whole mesh; use a key without a namespace")
    }

    /// What a team does instead of using a closed route.
    private static let alternatives = [
        "PUT /v1/schedules/{name}": "a team's admin writes a definition of kind: Schedule, and runs 'meshnode apply'",
        "DELETE /v1/schedules/{name}": "a team's admin deletes its definition with 'meshnode delete schedule NAME'",
        "POST /v1/agents/{name}/check":
            "no budget counts a check's calls; try the agent with 'meshnode run NAME hello', "
            + "which shows a model's error too, or ask an admin without a namespace",
    ]

    /// Throws if the request names something outside the caller's paths or namespace.
    func checkTarget(of request: RoutedRequest) throws {
        try self.checkPaths(of: request)
        guard let namespace = request.caller.namespace else { return }
        func require(_ found: String?, _ target: String) throws(MeshError) {
            guard found != namespace else { return }
            throw MeshError(.notFound, "the namespace \(namespace) has no \(printable(String(target.prefix(200))))")
        }
        let namespaces = request.policy.namespaces
        switch self.teams {
        case .closed, .scoped: break
        case .files where request.query["session"] != nil && request.query["owner"] ?? request.query["run"] == nil:
            break
        case .ownAgent, .files:
            try require(namespaces?.namespace(of: AgentCatalog.key(of: request["name"])), "agent '\(request["name"])'")
        case .ownSchedule:
            try require(namespaces?.namespace(of: "schedule/" + request["name"]), "schedule '\(request["name"])'")
        case .ownActor:
            let hasVerb = self.path == "/v1/actors/**" && self.method == .post
            let path = try ActorPath(hasVerb ? request.actorAndVerb.path : request["**"])
            try require(namespaces?.namespace(ofActor: path), "actor at \(path)")
        }
    }
}
