package import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshMembership
internal import MeshModels
package import MeshPlacement

/// Finds and checks the `${secret:NAME}` in definitions.
package enum SecretUses {
    /// A secret that applied definitions need and cannot use.
    package struct Fault: Sendable {
        package var secret: SecretReference
        package var error: AgentError
        package var isUnreadable: Bool
        fileprivate var keys: Set<String> = []

        /// The definitions, as KIND/NAME.
        package var users: String {
            self.keys.sorted().prefix(20).joined(separator: ", ")
                + (self.keys.count > 20 ? " and \(self.keys.count - 20) more" : "")
        }
    }

    /// These may speak about the syntax.
    private static let prose = ["prompts", "description"]
    /// How many further secrets a refusal names, so that one attempt shows all that must be set.
    private static let otherRefusalsMax = 9

    /// Throws for a secret that is missing or bound to other hosts, or that stands where it would stay text. Returns
    /// warnings.
    package static func check(_ definition: ActorDefinition) async throws -> [String] {
        let name = ActorDefinition.name(inKey: definition.name)
        let document = Self.document(of: definition)
        // The rest of a function's contract, such as a default in its schema, is the program's own text.
        let isFunction = definition.kind == WorkerRegistry.kind
        let places = Self.places(in: document, at: []).filter { !isFunction || $0.first == "channels" }
        guard !places.isEmpty else { return [] }
        let uses = Self.uses(in: document, of: definition)
        var warnings: Set<String> = []
        for path in places where uses[path] == nil {
            let field = printable(String(path.joined(separator: ".").prefix(200)))
            guard path.contains(where: Self.prose.contains) else {
                throw MeshError(
                    .invalidArgument, "\(name): \(field) cannot take a secret",
                    hint: "a secret goes only to its hosts, as an api_key, a header, a client_secret, a channel's "
                        + "secret or a connection's password; a URL, a model or a program never gets one")
            }
            warnings.insert("\(field) keeps \(SecretReference.opening)…} as text; a model never gets a secret")
        }
        let references = places.flatMap { uses[$0] ?? [] }
        await SecretVault.fetchKeys(for: references)
        var refusals: [AgentError] = []
        for reference in references {
            do { try reference.check() } catch {
                if !refusals.contains(where: { $0.message == error.message }) { refusals.append(error) }
                continue
            }
            do { _ = try SecretVault.value(of: reference) } catch { warnings.insert("\(error)") }
        }
        if let first = refusals.first {
            let hints = [first.hint] + refusals.dropFirst().prefix(Self.otherRefusalsMax).map { "also, \($0)" }
            // A conflict, so that a watched directory is tried again until the secret is set.
            throw MeshError(.conflict, "\(name): \(first.message)", hint: hints.joined(separator: "; "))
        }
        return warnings.sorted()
    }

    /// One for each secret and cause. `isWanted` selects the secrets.
    package static func faults(in mesh: any MeshClient, where isWanted: (SecretReference) -> Bool = { _ in true })
        async -> [Fault]
    {
        let uses = mesh.allDefinitions.entries.compactMap(\.definition).flatMap { definition in
            Self.references(in: definition).filter(isWanted).map { (key: definition.name, secret: $0) }
        }
        await SecretVault.fetchKeys(for: uses.map(\.secret))
        var faults: [String: Fault] = [:]
        for (key, secret) in uses {
            do { _ = try SecretVault.value(of: secret) } catch {
                let isUnreadable = (try? SecretVault.check(secret)) != nil
                faults["\(error)", default: Fault(secret: secret, error: error, isUnreadable: isUnreadable)].keys
                    .insert(key)
            }
        }
        return faults.sorted { $0.key < $1.key }.map(\.value)
    }

    private static func references(in definition: ActorDefinition) -> [SecretReference] {
        let document = Self.document(of: definition)
        guard !Self.places(in: document, at: []).isEmpty else { return [] }
        return Self.uses(in: document, of: definition).values.flatMap(\.self)
    }

    private static func document(of definition: ActorDefinition) -> JSONValue {
        guard case .exec(let exec) = definition.handler else { return definition.json ?? .null }
        return [
            "command": .array(exec.command.map(JSONValue.string)),
            "environment": .array(exec.environment.map { .string($0.value) }),
        ]
    }

    private static func uses(in json: JSONValue, of definition: ActorDefinition) -> [[String]: [SecretReference]] {
        let document = Document(json)
        return switch definition.kind {
        case WorkerRegistry.kind:
            ChannelInbox.document(ofFunction: definition).secrets(decoding: ChannelInbox.Function.self)
        case AgentDefinitions.kind: document.secrets(decoding: Tolerated<AgentSpec>.self)
        case FlowSpec.kind, FlowSpec.workflowKind: document.secrets(decoding: FlowSpec.self)
        case RAGSpec.kind: document.secrets(decoding: RAGSpec.Fields.self)
        default: [:]
        }
    }

    private static func places(in value: JSONValue, at path: [String]) -> [[String]] {
        if let text = value.string {
            return text.replacing("$${", with: "").contains(SecretReference.opening) ? [path] : []
        }
        return (value.array ?? []).enumerated().flatMap { Self.places(in: $1, at: path + ["\($0)"]) }
            + (value.object ?? [:]).flatMap { Self.places(in: $0.value, at: path + [$0.key]) }
    }
}
