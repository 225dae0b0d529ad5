internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
public import MeshEngine

/// Pauses and resumes the queues of agents.
public struct QueueRoutes: RouteGroup {
    public typealias Change = @Sendable (_ agent: String, _ isPaused: Bool) async throws -> Void

    private let engine: Engine
    private let change: Change

    public init(_ engine: Engine, change: @escaping Change) { (self.engine, self.change) = (engine, change) }

    public func register(in routes: inout Routes) {
        for (action, isPaused) in [("pause", true), ("resume", false)] {
            routes.add(
                .post, "/v1/agents/{name}/\(action)", label: "agents", teams: .ownAgent,
                options: [.body, .uninterrupted],
                on: self.engine
            ) {
                let service = $0.agents(self.engine)
                let name = $0["name"]
                _ = try $0.fields([], example: "{}")
                _ = try service.agent(name)
                try await self.change(name, isPaused)
                return .json(try service.agent(name))
            }
        }
    }
}
