internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore

/// Health checks and metrics.
struct HealthRoutes: RouteGroup {
    static let healthy = "ok\n"

    let control: any NodeControl
    let metrics: PrometheusRegistry

    var servesWhileJoining: Bool { true }

    func register(in routes: inout Routes) {
        routes.add(.get, "/healthz", label: "healthz", access: .anyone) { _ in .text(Self.healthy) }
        routes.add(.get, "/readyz", label: "readyz", access: .anyone, query: ["replicated", "connected"]) {
            try await self.ready(replicated: $0.flag("replicated"), connected: $0.flag("connected"))
        }
        routes.add(.get, "/metrics", label: "metrics", access: .observe) { _ in
            await self.control.measure()
            return .text(self.metrics.text(), type: PrometheusText.contentType)
        }
    }

    private func ready(replicated: Bool, connected: Bool) async throws -> Response {
        let phase = self.control.phase()
        guard phase == .ready else {
            return HTTPFailure(
                MeshError(
                    .unavailable, "the node is \(phase.rawValue)",
                    hint: phase == .joining ? "it waits for a member to answer, and for the mesh's definitions" : "")
            ).response
        }
        try await self.control.checkReadiness(replicated: replicated)
        if connected, await self.isCutOff() {
            return HTTPFailure(MeshError(.unavailable, "the node reaches no other member", hint: "use another node"))
                .response
        }
        return .text("ready\n")
    }

    /// Whether there are other members with replicas, and this node holds all of them for dead. A node without
    /// replicas is also cut off if they have all stopped.
    private func isCutOff() async -> Bool {
        let status = await self.control.status()
        if status.members.allSatisfy({
            ["none", "pending"].contains($0.replicas) || ["dead", "left"].contains($0.state)
        }) {
            return true
        }
        let members = status.members.filter { $0.replicas != "none" || $0.id == status.node.id }
        let states = members.map(\.state).filter { $0 != "left" }
        return states.count > 1 && states.count { $0 != "dead" } == 1
    }
}
