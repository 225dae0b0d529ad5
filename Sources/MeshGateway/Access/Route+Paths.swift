internal import HTTPTypes
internal import MeshCore
internal import MeshJournal

// The routes that use actors, and what keys with paths and tokens for actors reach. What is not listed is closed to them.
extension Route {
    private enum ActorUse {
        case send, watch, listen
        /// It asks whether one actor exists.
        case find
        case list

        var verb: String {
            switch self {
            case .send: "send to"
            case .watch: "watch"
            case .listen: "listen to"
            case .find, .list: "list"
            }
        }
    }

    private var actorUse: ActorUse? {
        switch self.path {
        case MessageRoutes.callPath, MessageRoutes.sendPath: .send
        case "/v1/watch/**": .watch
        case "/v1/events/**": .listen
        case "/v1/exists/**": .find
        case "/v1/states": self.method == .get ? .list : nil
        default: nil
        }
    }

    /// Whether an invoker with paths may use it as a worker does.
    var isOpenToPaths: Bool { self.actorUse != nil }

    /// A listing shows the state of actors that are not `watchable`, so a page gets none.
    var isOpenToActorTokens: Bool {
        guard let use = self.actorUse else {
            let isRun = self.path.hasPrefix("/v1/runs/") && self.isOpenToBrowsers
            return isRun && (self.method == .get || self.access == .answer) || self.path == ConnectRoutes.path
        }
        return use != .find && use != .list
    }

    /// Whether it only shows a run.
    var readsRun: Bool { self.method == .get && self.path.hasPrefix("/v1/runs/") }

    /// Throws if the request names actors outside the caller's patterns.
    func checkPaths(of request: RoutedRequest) throws {
        let caller = request.caller
        guard caller.paths != nil || caller.agents != nil, let use = self.actorUse else { return }
        guard let paths = caller.paths else {
            throw AccessError(.forbidden, "a caller that is limited to agents may not \(use.verb) actors")
        }
        let target: String
        if use == .list {
            let wanted = try request.value("pattern").map { try PathScope(parsing: [$0]) }
            if let wanted, paths.covers(wanted) { return }
            target = wanted?.description ?? "all actors"
        } else {
            let path = try ActorPath(request["**"])
            if paths.contains(path) { return }
            target = path.description
        }
        throw AccessError(
            .forbidden, "this credential may not \(use.verb) \(target)", hint: "it is limited to \(paths)")
    }
}
