internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshCore
internal import MeshDaemon
internal import MeshEngine
internal import MeshPlacement
internal import MeshServing

/// The definitions of a mesh, for looking them up by the words of a command line, as kubectl does.
struct DefinitionCatalog {
    /// A name, with the kind if one was given.
    struct Reference {
        var kind: String?
        var name: String
    }

    enum Selection {
        case kind(String)
        case named([Reference])
    }

    let definitions: [DefinitionView]

    init(at node: NodeAPI) async throws {
        self.definitions = try await node.decoded(DefinitionList.self, "/v1/definitions?kind=all").value.definitions
    }

    /// Reads `NAME`, `KIND`, `KIND NAME...` or `KIND/NAME...`. A single word is a name if a definition has it.
    func selection(_ words: [String], kind: String?) throws -> Selection {
        guard let first = words.first else { return .kind(kind ?? ActorDefinition.actorKind) }
        if let kind { return .named(words.map { Reference(kind: kind, name: $0) }) }
        let pairs = words.map { $0.split(separator: "/", maxSplits: 1).map(String.init) }
        if pairs.allSatisfy({ $0.count == 2 }) { return .named(pairs.map { Reference(kind: $0[0], name: $0[1]) }) }
        guard words.count == 1 else {
            guard self.isKind(first) || !self.definitions.contains(where: { $0.name == first }) else {
                throw CommandFailure(
                    "'\(first)' is not a kind", hint: "give the kind before several names, such as: actors a b",
                    status: .usage)
            }
            return .named(words.dropFirst().map { Reference(kind: first, name: $0) })
        }
        let isName = self.definitions.contains { $0.name == first }
        return !isName && self.isKind(first) ? .kind(first) : .named([Reference(kind: nil, name: first)])
    }

    /// Without a kind, an actor comes before the other kinds.
    func find(_ reference: Reference) throws -> DefinitionView {
        let found = self.definitions.filter { $0.name == reference.name && $0.hasKind(reference.kind ?? "all") }
        if let actor = found.first(where: { $0.kind == ActorDefinition.actorKind }) { return actor }
        guard found.count <= 1 else {
            throw CommandFailure(
                "'\(reference.name)' names definitions of several kinds: \(found.map(\.kind).joined(separator: ", "))",
                hint: "give the kind first, such as: \(found[0].kind.lowercased()) \(reference.name)", status: .usage)
        }
        guard let definition = found.first else {
            let guess = nearest(to: reference.name, among: self.definitions.map(\.name).filter { $0 != reference.name })
            throw CommandFailure(
                "there is no definition '\(reference.name.prefix(64))'"
                    + (reference.kind.map { " of the kind \($0)" } ?? ", and none of that kind"),
                hint: guess.map { "did you mean '\($0)'?" } ?? "'meshnode get all' lists them", status: .notFound)
        }
        return definition
    }

    private func isKind(_ word: String) -> Bool {
        word == "all" || self.definitions.contains { $0.hasKind(word) }
            || ([ActorDefinition.actorKind, AgentDefinitions.kind, ScheduleSpec.kind, Share.kind, NamespaceBudget.kind]
                + ServingDefinitions.kinds)
                .contains {
                    DefinitionView.word(word, names: $0)
                }
    }
}
