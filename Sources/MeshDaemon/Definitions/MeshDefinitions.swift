internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshKnowledge
internal import MeshPlacement
internal import MeshRuntime
internal import MeshServing

/// Reads and applies definitions with regard to the ones that the mesh already has.
struct MeshDefinitions: Sendable {
    let table: DefinitionTable
    let serving: ServingService
    let schedules: ScheduleDefinitions
    let sandboxes: SandboxWarnings

    private var runtime: Runtime { self.table.runtime }
    var contracts: FunctionContracts { FunctionContracts(table: self.table, schedules: self.schedules) }

    /// The readers of the kinds that are not about agents.
    static func readers(zones: TimeZones?) -> [String: DefinitionReader.KindReader] {
        ServingDefinitions.readers.merging([
            ScheduleSpec.kind: ScheduleSpec.reader(zones: zones), Share.kind: Share.definition,
            NamespaceBudget.kind: NamespaceBudget.definition,
        ]) { $1 }
    }

    private var agents: [ActorDefinition] { AgentDefinitions.kinds.flatMap { self.runtime.definitions(ofKind: $0) } }

    func read(_ files: DefinitionFiles) throws(MeshError) -> [ActorDefinition] {
        try AgentDefinitions.read(files, beside: self.agents, kinds: Self.readers(zones: .system))
    }

    func apply(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        try self.contracts.refuseDeclared(definitions.map(\.name))
        let definitions = self.keepingOrigins(definitions)
        try DefinitionFaults.refuse(definitions, beside: DefinitionFaults.stored(in: self.runtime))
        var warnings = try await self.check(definitions)
        let seen = self.runtime.definitionSnapshot
        let projects = try Project.all(in: seen)
        // What a project has dropped and someone applies by hand must not be collected.
        let keys = Set(definitions.map(\.name))
        for var project in projects where !keys.isDisjoint(with: project.leftovers) {
            guard !project.isCollecting else { throw MeshPlacement.DefinitionTable.changedMeanwhile }
            project.leftovers.removeAll(where: keys.contains)
            let record = [try project.definition()]
            _ = try await self.runtime.apply(record, expecting: seen.digest(around: record))
        }
        for (index, definition) in definitions.enumerated() {
            guard let project = projects.first(where: { $0.keys.contains(definition.name) }) else { continue }
            warnings[index].append(
                "the next deploy of \(project.name) replaces it; until then it lacks that project's files")
        }
        for definition in definitions { try await self.contracts.deleteSchedule(of: definition.name) }
        let views = try await self.table.apply(self.schedules.signed(definitions))
        for (index, definition) in definitions.enumerated() {
            if let warning = await self.schedules.update(definition.name) { warnings[index].append(warning) }
        }
        return await self.withWarnings(views, for: definitions, adding: warnings)
    }

    func preview(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        try self.contracts.refuseDeclared(definitions.map(\.name))
        let definitions = self.keepingOrigins(definitions)
        try DefinitionFaults.refuse(definitions, beside: DefinitionFaults.stored(in: self.runtime))
        let warnings = try await self.check(definitions, isPreview: true)
        try Namespaces(self.runtime).checkHasRoom(for: definitions)
        let views = try await self.runtime.preview(self.schedules.signed(definitions))
        return await self.withWarnings(views, for: definitions, adding: warnings)
    }

    func delete(_ key: String) async throws {
        try self.contracts.refuseDeclared([key])
        try await self.contracts.deleteSchedule(of: key)
        try await self.table.delete(key)
        // If this fails, the schedule's leader repeats it.
        _ = await self.schedules.update(key)
    }

    /// Returns the warnings for each.
    func check(_ definitions: [ActorDefinition], isPreview: Bool = false) async throws -> [[String]] {
        var warnings = try await self.schedules.check(definitions)
        for (index, definition) in definitions.enumerated() {
            warnings[index] += try await SecretUses.check(definition)
            warnings[index] += await self.sandboxes.warnings(for: definition)
            if !isPreview { try await SkillSet.checkIsStored(for: definition, in: self.runtime) }
        }
        return warnings
    }

    private func keepingOrigins(_ definitions: [ActorDefinition]) -> [ActorDefinition] {
        definitions.map { $0.keepingOrigin(of: self.runtime.definition(named: $0.name)) }
    }

    func withWarnings(_ views: [DefinitionView], for definitions: [ActorDefinition], adding more: [[String]])
        async -> [DefinitionView]
    {
        let unplaceable = await self.serving.warnings(for: definitions)
        let kinds = [RAGSpec.kind, ScheduleSpec.kind] + ServingDefinitions.readers.keys
        let others = kinds.flatMap { self.runtime.definitions(ofKind: $0) }
        let ofAgents = AgentDefinitions.warnings(for: definitions, beside: self.agents + others)
        let ofActors = definitions.map {
            $0.pathWarnings + $0.commandWarnings + $0.slackWarnings
                + $0.approverWarnings(keys: self.runtime.definitions(ofKind: APIKeys.kind))
                + $0.copyWarnings(members: self.runtime.members.map(self.runtime.name(of:)))
        }
        let all = definitions.indices.map { ofAgents[$0] + unplaceable[$0] + ofActors[$0] + more[$0] }
        return zip(views, all).map { view, warnings in
            var view = view
            view.warnings = warnings.isEmpty ? nil : warnings
            return view
        }
    }
}
