internal import MeshClient
internal import NIOHTTP1

/// Why a worker moves to another node.
enum NodeOutage {
    /// The node reaches no other member of its mesh, so it cannot record the result of a step.
    case cutOff
    /// The node fails its plain readiness check too, as it does while it shuts down. It may still record results.
    case notReady
}

/// Returns when the node fails the check of its connectivity, and one of the others passes it.
func waitForOutage(of node: NodeAPI, among others: [NodeAPI]) async throws -> NodeOutage {
    let connected = "/readyz?connected=true"
    while true {
        try await Task.sleep(for: .seconds(10))
        guard await node.probe(connected) == 503 else { continue }
        for other in others where await other.probe(connected) == 200 {
            return await node.probe("/readyz") == 200 ? .cutOff : .notReady
        }
    }
}

extension NodeAPI {
    /// The status of one health check, or nil if the node gives no response.
    fileprivate func probe(_ path: String) async -> UInt? {
        do {
            return try await self.send(Request("GET", path), timeout: .seconds(5)).status.code
        } catch NodeFailure.refused(let answer) { return answer.status.code } catch { return nil }
    }
}
