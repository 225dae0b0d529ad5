internal import MeshAPI
internal import MeshAgents
internal import MeshGateway
internal import MeshJournal
internal import MeshMembership
internal import MeshModels
internal import MeshPlacement
internal import MeshRuntime
internal import Synchronization

/// Parses each definition once.
final class SecretsReader: Sendable {
    private let cache = Mutex<[ActorDefinition: NamedSecrets]>([:])

    func secrets(of definitions: [ActorDefinition]) -> NamedSecrets {
        self.cache.withLock { cache in
            let known = cache
            cache = Dictionary(definitions.map { ($0, known[$0] ?? Self.secrets(of: $0)) }) {
                $1
            }
            return cache.values.reduce(into: NamedSecrets()) { $0.formUnion($1) }
        }
    }

    private static func secrets(of definition: ActorDefinition) -> NamedSecrets {
        var named = Self.secrets(inFieldsOf: definition)
        named.variables.formUnion(Self.appTokenVariables(of: definition))
        return named
    }

    /// A program that inherited a Slack app's token could connect, and take the channel's events.
    private static func appTokenVariables(of definition: ActorDefinition) -> Set<String> {
        let tokens = (definition.json?["spec"]?["channels"]?.array ?? []).compactMap { $0["config"]?["app_token"] }
        return NamedSecrets(in: .array(tokens.map { ["secret": $0] })).variables
    }

    private static func secrets(inFieldsOf definition: ActorDefinition) -> NamedSecrets {
        // A team could otherwise remove any text from the runs of others, by writing it into a header. Its
        // credentials are still removed from the responses of the servers that get them.
        guard definition.team == nil else { return KeptParts.secrets(in: definition) }
        switch definition.handler {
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
