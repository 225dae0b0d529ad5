internal import MeshAPI
package import MeshCore
package import MeshJournal
package import MeshPlacement

// Names are unique in the mesh, and data outlives its definition: documents, files, open runs and the state of actors.
// So a namespace gets only a name that was never used, or that it has had last.
extension Namespaces {
    /// The kind of the definitions that record which namespace had a name when it was deleted.
    package static let reservationKind = "Reservation"
    private static let actorPagesMax = 16
    /// The most names that one namespace can have in use.
    private static let namesMax = 512
    /// Teams leave so many of the mesh's names to API keys and the admin's definitions.
    private static let adminsNames = 512

    private struct Reservation: Codable {
        var namespace: String
        var path: String
        /// The version of the deletion.
        var version: UInt64

        private enum CodingKeys: String, CodingKey { case namespace, path, version }

        static func key(for key: String) -> String { "reserved-" + (key.contains("/") ? key : "actor/" + key) }
    }

    /// Throws unless the names, and the paths of actors, are the namespace's own, or free and within its limit.
    package func checkMayDefine(_ definitions: [ActorDefinition], in namespace: String) async throws {
        try self.checkHasRoom(for: definitions, in: namespace)
        for definition in definitions { try await self.checkMayDefine(definition, in: namespace) }
    }

    /// How many names teams may have brought the table to, with the deleted ones.
    private var teamsEntriesMax: Int { DefinitionTable.capacityMax - Self.adminsNames }

    /// Throws if the definitions would take more names into use than the mesh or the namespace may have.
    package func checkHasRoom(for definitions: [ActorDefinition], in namespace: String? = nil) throws(MeshError) {
        let table = self.mesh.allDefinitions
        let new = definitions.count { $0.isInUse && table[$0.name]?.definition?.isInUse != true }
        let limit = DefinitionTable.countMax - (namespace == nil ? 0 : Self.adminsNames)
        guard new > 0, table.entries.count + new > (namespace == nil ? limit : Self.namesMax) else { return }
        let used = table.entries.compactMap(\.definition).filter(\.isInUse)
        let hint = "delete definitions, secrets or API keys that are no longer needed"
        guard let namespace else {
            guard used.count + new > limit else { return }
            throw MeshError(.invalidArgument, "the mesh has at most \(limit) names in use", hint: hint)
        }
        guard used.count(where: { $0.team == namespace }) + new <= Self.namesMax else {
            throw MeshError(.conflict, "a namespace has at most \(Self.namesMax) names in use", hint: hint)
        }
        let unknown = definitions.count { table[$0.name] == nil }
        guard used.count + new > limit || unknown > 0 && table.entries.count + unknown > self.teamsEntriesMax else {
            return
        }
        throw MeshError(
            .conflict, "the mesh keeps its last names for callers without a namespace",
            hint: "ask an admin to apply it with metadata.namespace")
    }

    private func checkMayDefine(_ definition: ActorDefinition, in namespace: String) async throws {
        let table = self.mesh.allDefinitions
        let name = ActorDefinition.name(inKey: definition.name)
        let known = table[definition.name]
        if let existing = known?.definition, existing.namespace != namespace {
            throw MeshError(
                .conflict, "the name '\(name)' is taken outside the namespace \(namespace)",
                hint: "names are unique in the mesh; choose another, such as \(namespace)-\(name)")
        }
        if let known, known.definition == nil, self.reservation(of: known)?.namespace != namespace {
            throw MeshError(
                .conflict, "the name '\(name)' was used outside the namespace \(namespace), and its data may remain",
                hint: "choose another, or ask an admin to apply a definition of that name with metadata.namespace: "
                    + "\(namespace), such as an empty Flow for a function, and then delete that yourself")
        }
        if definition.name.hasPrefix("schedule/") {
            if known == nil { try await self.checkHasNoData(PathPattern("/meshnode/" + definition.name)) }
        } else if !definition.name.contains("/"), known?.definition?.path != definition.path {
            try self.checkIsFree(definition.path, in: namespace, table)
            let isReturning = known.flatMap(self.reservation(of:))?.path == definition.path.description
            if !isReturning { try await self.checkHasNoData(definition.path) }
        }
    }

    /// What to apply before a definition is deleted, so that its namespace can use the name again. A table that is nearly
    /// full gets none, and the deletion goes ahead.
    package func reservation(for key: String, deletedBy caller: Caller) throws -> ActorDefinition? {
        let table = self.mesh.allDefinitions
        let name = Reservation.key(for: key)
        guard let applied = table[key], let definition = applied.definition,
            let namespace = definition.team ?? caller.namespace,
            table[name] != nil || table.entries.count < self.teamsEntriesMax
        else { return nil }
        let spec = Reservation(namespace: namespace, path: definition.path.description, version: applied.version + 1)
        return ActorDefinition(
            name: name, path: try PathPattern("/meshnode/" + name),
            handler: .named(kind: Self.reservationKind, spec: JSON.encode(spec)), source: "")
    }

    private func reservation(of deleted: AppliedDefinition) -> Reservation? {
        guard case .named(_, let spec)? = self.mesh.definition(named: Reservation.key(for: deleted.name))?.handler,
            let reservation = try? JSON.decode(Reservation.self, from: spec), reservation.version == deleted.version
        else { return nil }
        return reservation
    }

    /// The more specific of two patterns would get the other's messages.
    private func checkIsFree(_ path: PathPattern, in namespace: String, _ table: DefinitionTable) throws(MeshError) {
        guard path.literalPrefix > 0 else {
            throw MeshError(
                .invalidArgument, "in a namespace, the path \(path) cannot begin with a placeholder",
                hint: "put a word before it, such as /\(namespace)")
        }
        for other in table.entries.compactMap(\.definition) where other.path.overlaps(path) && other.team != namespace {
            throw MeshError(
                .conflict, "the path \(path) overlaps that of an actor outside the namespace \(namespace)",
                hint: "choose another, such as /\(namespace)\(path)")
        }
    }

    private func checkHasNoData(_ pattern: PathPattern) async throws {
        guard let actors = self.mesh.administration else { return }
        var cursor: String?
        for _ in 0..<Self.actorPagesMax {
            let page = try await actors.storedActors(prefix: pattern.prefix, after: cursor)
            if page.actors.contains(where: { (try? ActorPath($0.path)).map(pattern.matches) != false }) { break }
            guard page.next != nil else { return }
            cursor = page.next
        }
        throw MeshError(
            .conflict, "data of an earlier definition may be stored at \(pattern)",
            hint: "choose another name or path, or ask an admin to delete that data")
    }
}

extension ActorDefinition {
    /// False for what only records a deletion or a fact: a reservation, a mark, a deleted secret, or an API key that no
    /// longer works.
    fileprivate var isInUse: Bool {
        switch self.kind {
        case Namespaces.reservationKind, MeshMark.kind: return false
        case StoredSecret.kind: return StoredSecret(self)?.sealed != nil
        case "APIKey":
            let key = self.json
            return key?["revoked"] == nil && key?["expires"]?.integer ?? .max > wallClock()
        default: return true
        }
    }
}
