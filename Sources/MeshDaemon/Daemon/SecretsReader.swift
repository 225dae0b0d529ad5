internal import MeshAPI
internal import MeshCore
internal import MeshGateway
internal import MeshModels
internal import MeshRuntime
internal import Synchronization

/// Parses each definition once.
final class SecretsReader: Sendable {
    private let cache = Mutex<[ActorDefinition.Handler: NamedSecrets]>([:])

    func secrets(of definitions: [ActorDefinition]) -> NamedSecrets {
        self.cache.withLock { cache in
            let known = cache
            cache = Dictionary(definitions.map { ($0.handler, known[$0.handler] ?? Self.secrets(of: $0.handler)) }) {
                $1
            }
            return cache.values.reduce(into: NamedSecrets()) { $0.formUnion($1) }
        }
    }

    private static func secrets(of handler: ActorDefinition.Handler) -> NamedSecrets {
        switch handler {
        case .exec(let exec):
            let variables = Dictionary(exec.environment.map { ($0.key, JSONValue.string($0.value)) }) { $1 }
            return NamedSecrets(in: [
                "command": .array(exec.command.map(JSONValue.string)), "environment": .object(variables),
            ])
        case .named(_, let spec):
            return NamedSecrets(in: (try? JSON.decode(JSONValue.self, from: spec)) ?? .null)
        }
    }
}
