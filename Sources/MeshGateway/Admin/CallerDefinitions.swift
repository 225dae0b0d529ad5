internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshPlacement

/// The definitions as one caller lists, applies and deletes them. With a namespace, it has only that namespace's.
struct CallerDefinitions {
    private let control: any NodeControl
    private let caller: Caller
    private let namespaces: Namespaces?

    init(_ control: any NodeControl, for request: RoutedRequest) {
        self.control = control
        self.caller = request.caller
        self.namespaces = request.policy.namespaces
    }

    func list(kind: String) async -> [DefinitionView] {
        await self.control.definitions().filter {
            $0.hasKind(kind) && $0.kind != Namespaces.reservationKind && self.sees($0.key ?? $0.name)
        }
    }

    @discardableResult
    func apply(_ given: [ActorDefinition], isDryRun: Bool = false) async throws -> [DefinitionView] {
        let definitions = try await self.adopting(given)
        var warnings = given.map { definition in
            self.warnings(aboutLeaving: definition)
                + (self.namespaces.map { Share.warnings(for: definition, among: given, $0) } ?? [])
                + (self.namespaces.map { NamespaceBudget.warnings(for: definition, among: given, $0) } ?? [])
        }
        if let team = try self.team() { warnings = definitions.map(team.warnings) }
        var views = isDryRun ? try await self.control.preview(definitions) : try await self.control.apply(definitions)
        for (index, more) in zip(views.indices, warnings) where !more.isEmpty {
            views[index].warnings = (views[index].warnings ?? []) + more
        }
        return views
    }

    /// The definitions as they would be stored.
    func adopting(_ given: [ActorDefinition]) async throws -> [ActorDefinition] {
        try await self.team()?.adopting(given) ?? given
    }

    func definition(named key: String) -> ActorDefinition? {
        self.sees(key) ? self.namespaces?.mesh.definition(named: key) : nil
    }

    private func team() throws -> TeamDefinitions? {
        guard let namespace = self.caller.namespace else { return nil }
        guard let namespaces = self.namespaces else { throw AccessError(.forbidden, "this node has no namespaces") }
        return TeamDefinitions(of: namespace, namespaces)
    }

    func delete(_ key: String) async throws {
        guard self.sees(key), self.definition(named: key)?.kind != StoredSecret.kind else {
            throw MeshError(.notFound, "no definition is named \(key.prefix(64))", hint: "'meshnode get' lists them")
        }
        if let reservation = try self.namespaces?.reservation(for: key, deletedBy: self.caller) {
            _ = try await self.control.apply([reservation])
        }
        try await self.control.delete(definition: key)
    }

    /// A team's file need not state its namespace, so an admin who applies that file may take it away by mistake.
    private func warnings(aboutLeaving definition: ActorDefinition) -> [String] {
        guard let team = self.namespaces?.mesh.definition(named: definition.name)?.team, definition.namespace != team
        else { return [] }
        return [
            "it leaves the namespace \(team); state metadata.namespace, or apply it with that team's key, to keep it there"
        ]
    }

    /// A served model or a worker's program takes a node's resources, so it stays the admin's.
    private func sees(_ key: String) -> Bool {
        guard self.caller.namespace != nil else { return true }
        guard let definition = self.namespaces?.mesh.definition(named: key) else { return false }
        let isTeams = definition.team != nil || (AgentDefinitions.kinds + [RAGSpec.kind]).contains(definition.kind)
        return isTeams && self.caller.sees(namespace: definition.namespace)
    }
}
