internal import MeshAPI
internal import MeshClient
internal import MeshServices

/// Prints each stalled run and each frozen worker of a dev mesh once.
struct DevAlerts: Sendable {
    private static let interval = Duration.seconds(2)

    let mesh: DevMesh

    /// Until the task is cancelled.
    func run() async {
        var printed: [String] = []
        while (try? await Task.sleep(for: Self.interval)) != nil {
            guard let alerts = try? await self.alerts() else { continue }
            for alert in alerts where !printed.contains(alert) {
                printLine(Style.warning.applied(to: alert, color: Terminal.hasColor))
            }
            printed = alerts
        }
    }

    private func alerts() async throws -> [String] {
        try await self.mesh.withClient { node in
            let stalled = try await node.decoded(RunList.self, "/v1/runs?stalled=true&limit=20").value
            let workers = try await node.decoded(WorkerList.self, "/v1/workers").value
            return stalled.runs.compactMap(\.stallNotice) + workers.warnings
        }
    }
}
