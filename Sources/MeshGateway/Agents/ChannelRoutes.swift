internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
public import MeshAgents
internal import MeshCore
public import MeshEngine
internal import MeshJournal
internal import MeshRuns

/// The webhooks of agents' channels. They need no token: a signature or a verify token authenticates each request.
public struct ChannelRoutes: RouteGroup {
    private static let sharedPath = "/v1/channels/whatsapp/webhook"
    /// WhatsApp sends each parameter under two names.
    private static let subscription = ["mode", "verify_token", "challenge"].flatMap { ["hub." + $0, "hub_" + $0] }

    let engine: Engine
    let tools: ToolEnvironment
    private let bodies = UnverifiedBodies()

    /// A channel's requests are signed by its provider, and carry no key of the mesh.
    private var service: AgentService { self.engine.service(for: .admin) }

    public init(_ engine: Engine, _ tools: ToolEnvironment) { (self.engine, self.tools) = (engine, tools) }

    /// Whether a path can match only these routes.
    static func covers(_ path: String) -> Bool {
        let parts = path.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        return path == self.sharedPath
            || parts.count == 7 && [0, 1, 2, 4, 6].map { parts[$0] } == ["", "v1", "agents", "channels", "webhook"]
    }

    public func register(in routes: inout Routes) {
        for path in [Self.sharedPath, "/v1/agents/{name}/channels/{type}/webhook"] {
            let inbox: @Sendable (RoutedRequest) throws -> ChannelInbox = { request in
                let (type, agent): (String, String?) =
                    path == Self.sharedPath ? ("whatsapp", nil) : (request["type"], request["name"])
                return try ChannelInbox(type, of: agent, service: self.service)
            }
            routes.add(.get, path, label: "channels", access: .anyone, query: Self.subscription) { request in
                guard request.query["hub.mode"] == "subscribe",
                    try await inbox(request).acceptsSubscription(token: String(request.query["hub.verify_token"] ?? ""))
                else { throw HTTPFailure(.forbidden, "forbidden", "the verify token is wrong") }
                return .text(String(request.query["hub.challenge"] ?? ""))
            }
            routes.add(.post, path, label: "channels", access: .anyone, options: .upload, on: self.engine) {
                try await self.receive($0, in: inbox($0))
            }
        }
    }

    private func receive(_ request: RoutedRequest, in inbox: ChannelInbox) async throws -> Response {
        guard request.headers[.sessionName] == nil else {
            throw MeshError(
                .invalidArgument, "a channel takes no Meshnode-Session, which the signature does not cover",
                hint: "put 'session' into the message")
        }
        func header(_ name: String) -> String? { HTTPField.Name(name).flatMap { request.headers[$0] } }
        try inbox.checkIsSigned(header)
        switch try await inbox.receive(self.bodies.read(request), header: header, tools: self.tools) {
        case .challenge(let challenge): return .json(["challenge": .string(challenge)] as JSONValue)
        case .started(let runs, let warnings):
            return Self.answer(["status": "ok", "runs": .array(runs.map(JSONValue.string))], warnings)
        case .skipped(let reason): return .json(["status": "ok", "runs": [], "reason": .string(reason)] as JSONValue)
        case .failed(let run):
            let hint =
                "this event has come before, and its run has failed; 'meshnode runs retry \(run)' handles it again"
            return .json(["status": "failed", "runs": [.string(run)], "hint": .string(hint)] as JSONValue)
        case .awaited(let id, let warnings):
            let run = try await self.service.endOrQuestion(of: id).view
            return Self.answer(
                ["run": .string(id), "status": .string(run.status.rawValue), "output": run.output ?? .null], warnings)
        }
    }

    private static func answer(_ fields: JSONObject, _ warnings: [String]) -> Response {
        var fields = fields
        if !warnings.isEmpty { fields["warnings"] = .array(warnings.map(JSONValue.string)) }
        return .json(JSONValue.object(fields))
    }
}
