internal import MeshClient
internal import NIOHTTP1

/// Returns when the node reaches no other member of its mesh, and one of the others does.
func waitUntilCutOff(_ node: NodeAPI, among others: [NodeAPI]) async throws {
    while true {
        try await Task.sleep(for: .seconds(10))
        guard await node.connectedStatus == 503 else { continue }
        for other in others where await other.connectedStatus == 200 { return }
    }
}

extension NodeAPI {
    /// Nil if the node gives no response.
    fileprivate var connectedStatus: UInt? {
        get async {
            do {
                return try await self.send(Request("GET", "/readyz?connected=true"), timeout: .seconds(5)).status.code
            } catch NodeFailure.refused(let answer) { return answer.status.code } catch { return nil }
        }
    }
}
