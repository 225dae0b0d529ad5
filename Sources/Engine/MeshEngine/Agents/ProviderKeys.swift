internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import Synchronization

/// The provider keys of the open runs that this node has received. They exist nowhere else.
final class ProviderKeys: MeshService {
    private struct Answer: Codable {
        var provider: String
        var secret: String
    }

    private static let name = "provider-keys"
    private static let keysMax = 10_000
    private static let lifetime = Duration.seconds(86_400)

    private let keys = Mutex<[String: ProviderKey]>([:])

    var name: String { Self.name }

    func answer(_ request: [UInt8]) async -> [UInt8] {
        let key = self.keys.withLock { $0[String(decoding: request, as: UTF8.self)] }
        return key.map { JSON.encode(Answer(provider: $0.provider, secret: $0.secret)) } ?? []
    }

    func receive(notice: [UInt8]) {}

    func hold(_ key: ProviderKey, on node: NodeID) throws(MeshError) -> KeyMarker {
        let token = randomID()
        let hasRoom = self.keys.withLock { keys in
            guard keys.count < Self.keysMax else { return false }
            keys[token] = key
            return true
        }
        guard hasRoom else {
            throw MeshError(
                .overloaded, "this node holds the provider keys of \(Self.keysMax) open runs",
                hint: "retry later, or ask another node")
        }
        return KeyMarker(node: node.description, token: token)
    }

    /// Forgets a key when its run has ended or turns out not to exist, and after a day in any case.
    func release(_ marker: KeyMarker, after run: String, of service: AgentService) {
        // The run outlives the request that started it.
        Task {
            await withTaskGroup(of: Void.self) { group in
                group.addTask { _ = try? await service.end(of: run) }
                group.addTask { try? await Task.sleep(for: Self.lifetime) }
                await group.next()
                group.cancelAll()
            }
            self.keys.withLock { $0[marker.token] = nil }
        }
    }

    /// Asks the node that has the key. A connection that breaks for a moment does not fail the run.
    static func fetch(_ marker: KeyMarker, in mesh: any MeshClient) async throws -> ProviderKey {
        func lost(_ cause: String) -> AgentError {
            AgentError(
                .modelProviderKeyLost, "the request's provider key was kept only in the memory of \(cause)",
                hint: "send the request again, with its key")
        }
        guard let node = NodeID(marker.node) else { throw lost("an unknown node") }
        var backoff = PollBackoff(for: .seconds(3))
        repeat {
            let token = Array(marker.token.utf8)
            guard let body = try? await mesh.request(token, of: self.name, on: node, timeout: .seconds(5)) else {
                continue
            }
            guard let answer = try? JSON.decode(Answer.self, from: body) else {
                throw lost("\(mesh.name(of: node)), which has restarted or has held it for a day")
            }
            return ProviderKey(checked: answer.provider, secret: answer.secret)
        } while try await backoff.wait()
        throw lost("\(mesh.name(of: node)), which does not answer")
    }
}
