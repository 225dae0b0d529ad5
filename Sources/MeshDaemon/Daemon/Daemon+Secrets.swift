internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshModels
internal import MeshRuntime
internal import Synchronization

extension Daemon {
    /// From now on, this process redacts what the mesh's definitions name as secrets.
    func followSecrets() {
        let reader = SecretsReader()
        Secrets.follow(
            Secrets.Source(
                version: { [runtime] in runtime.definitionsDigest },
                // A team could otherwise remove any text from the runs of others, by writing it into a header. Its
                // credentials are still removed from the responses of the servers that get them.
                named: { [runtime] in reader.secrets(of: runtime.allDefinitions.filter { $0.team == nil }) },
                read: { APIKey.Source.file($0).peek() }))
    }
}

/// Parses each definition once.
private final class SecretsReader: Sendable {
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
