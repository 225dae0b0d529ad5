internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshMailboxes
package import MeshPlacement
internal import MeshRuns
internal import MeshStore
package import MeshWorkers

// Like an agent, an actor has one stored contract: that of the version that gets its activations.
extension WorkerRegistry {
    private struct Declaration: Decodable {
        var name: String
        var path: String
        var mailboxLimit: Int?

        private enum CodingKeys: String, CodingKey {
            case name, path
            case mailboxLimit = "mailbox_limit"
        }
    }

    /// The definition as one worker has it, without what the mesh remembers of other versions.
    func definition(ofActor json: JSONValue, worker: String?, in namespace: String?) throws -> ActorDefinition {
        let declared = try Self.decode(Declaration.self, from: json)
        let contract = try Self.decode(ActorContract.self, from: json)
        try contract.check(of: declared.name)
        let name = declared.name.lowercased().split { !$0.isASCII || !$0.isLetter && !$0.isNumber }.joined(
            separator: "-")
        let path: PathPattern
        do { path = try PathPattern(declared.path) } catch {
            throw MeshError(.invalidArgument, "the path of the actor \(name): \(error)")
        }
        if let user = contract.user { _ = try UserTemplate(user, over: path) }
        let key = self.key(ofActor: name, at: path, worker: worker, in: namespace)
        var spec = WorkerActorSpec(name: declared.name, worker: worker ?? self.owner(of: key))
        spec.namespace = namespace ?? self.mesh.definition(named: key)?.team
        if contract != ActorContract() { spec.contract = contract }
        try self.checkTables(of: spec, at: path)
        return ActorDefinition(
            name: key, path: path, handler: .named(kind: WorkerActorSpec.kind, spec: JSON.encode(spec)),
            mailboxLimit: declared.mailboxLimit ?? ActorDefinition.mailboxLimitDefault, retry: contract.retryPolicy,
            source: Self.source(ActorDefinition.actorKind, key))
    }

    /// Every worker is checked, since one whose contract is not stored may still get activations.
    private func checkTables(of own: WorkerActorSpec, at path: PathPattern) throws {
        guard let contract = own.contract, contract.tables != nil,
            let stored = self.mesh.definitions(ofKind: WorkerActorSpec.kind).first(where: {
                $0.path.shape == path.shape
            }),
            let spec = self.hub.spec(of: stored), own.namespace == nil || own.namespace == spec.namespace
        else { return }
        do { try spec.versions?.checkTables(of: contract, actor: stored.name) } catch {
            let other = "if no actor has rows in it, run 'meshnode delete \(stored.name)' first"
            throw MeshError(error.code, error.message, hint: "\(error.hint); \(other)")
        }
    }

    /// Two programs may give one name to classes with different paths. The second then gets a key of its own.
    private func key(ofActor name: String, at path: PathPattern, worker: String?, in namespace: String?) -> String {
        let second = "\(name.prefix(54))-\(digest(path.shapeText).prefix(8))"
        if self.mesh.definition(named: second) != nil { return second }
        guard let first = self.mesh.definition(named: name), let spec = self.hub.spec(of: first),
            first.path.shape != path.shape, namespace == nil || namespace == spec.namespace
        else { return name }
        // A project's next version replaces its own actor.
        let project = worker.flatMap { ReleaseID($0) }?.project
        return project != nil && project == spec.worker.flatMap { ReleaseID($0) }?.project ? name : second
    }

    /// What to store for a worker with this definition: the definition itself, or the stored one with its version noted.
    ///
    /// - Parameter isNew: the worker is not attached yet. Without a given version it then replaces others of its kind.
    func definitionToStore(forActor own: ActorDefinition, isNew: Bool) -> ActorDefinition {
        guard let spec = WorkerActorSpec(own), let stored = self.mesh.definition(named: own.name),
            let storedSpec = self.hub.spec(of: stored)
        else { return self.remembering(own, in: own, isNew: isNew) }
        let attached = self.hub.workers(of: stored).compactMap { $0.actorCode?[storedSpec.name] }
        let kept = self.remembering(own, in: stored, isNew: isNew)
        let version = spec.contract?.version
        let current = (WorkerActorSpec(kept)?.versions ?? ActorVersions()).current(
            among: attached.compactMap(\.version) + [version].compactMap(\.self))
        // A class without methods does not take the rules away from one that has them.
        let isOutranked =
            spec.contract?.methods == nil && attached.contains { $0.version == version && $0.methods != nil }
        let isServed =
            storedSpec.contract?.version == version && attached.contains { $0.has(storedSpec.contract) }
            && (storedSpec.contract?.methods != nil || spec.contract?.methods == nil)
        let takesOver = version == current && !isOutranked && (isNew || !isServed)
        return takesOver ? self.remembering(own, in: own, isNew: isNew) : kept
    }

    /// `definition` with the stored versions, to which those of `own` are added.
    ///
    /// - Parameter isNew: the code has just arrived. Attached workers that disagree thus do not overwrite each other.
    func remembering(_ own: ActorDefinition, in definition: ActorDefinition, isNew: Bool) -> ActorDefinition {
        // A class that is renamed keeps its actors, whose state may be from any of the earlier versions.
        let stored = self.mesh.definition(named: own.name) ?? self.storedActor(atPathOf: own)
        let storedSpec = stored.flatMap(self.hub.spec)
        var versions = storedSpec?.versions ?? ActorVersions()
        if let contract = WorkerActorSpec(own)?.contract {
            let isUnseen = !versions.seen.contains { $0 == contract.version }
            if self.mesh.supports(.currentFormats) {
                versions.noteMigration(of: contract)
                if isNew || isUnseen { versions.noteCompatibility(of: contract, after: storedSpec?.contract) }
            }
            versions.add(contract)
        }
        let previous = stored?.path.shape == own.path.shape ? storedSpec?.contract : nil
        return Self.definition(definition, with: versions, after: previous)
    }

    /// The definition whose actors have the paths of this one, whatever its name.
    func storedActor(atPathOf own: ActorDefinition) -> ActorDefinition? {
        self.mesh.definitions(ofKind: WorkerActorSpec.kind).first { $0.path.shape == own.path.shape }
    }

    /// Throws if the code would hide a stored value. Returns why messages wait under it, if they do.
    @discardableResult
    package func checkTakeover(by own: ActorDefinition, _ way: ActorTakeover.Way) throws -> String? {
        guard let next = WorkerActorSpec(own)?.contract, let stored = self.storedActor(atPathOf: own),
            let spec = self.hub.spec(of: stored), let takeover = ActorTakeover(of: spec)
        else { return nil }
        try takeover.check(next, by: way)
        return takeover.obstacle(to: next.version)
    }

    /// The refusal of a path that another name has, with the advice for a class that was only renamed.
    func offeringOldName(in error: MeshError, for actors: [ActorDefinition]) -> MeshError {
        let others = actors.compactMap(self.storedActor(atPathOf:)).filter { other in
            !actors.contains { $0.name == other.name } && error.message.hasSuffix(" " + other.name)
        }
        guard let other = others.first else { return error }
        var error = error
        error.hint = "if you have renamed the class, keep name=\"\(other.name)\"; otherwise \(error.hint)"
        return error
    }

    private static func definition(
        _ definition: ActorDefinition, with versions: ActorVersions, after previous: ActorContract? = nil
    ) -> ActorDefinition {
        guard var spec = WorkerActorSpec(definition) else { return definition }
        spec.versions = versions == ActorVersions() ? nil : versions
        spec.contract = spec.contract?.stored
        spec.keepRemovedTables(of: previous)
        var definition = definition
        definition.handler = .named(kind: WorkerActorSpec.kind, spec: JSON.encode(spec))
        return definition
    }

    /// Those of a worker's definitions whose version has become the current one, or is missing from the stored ones.
    func outdatedActors(among own: [ActorDefinition]) -> [ActorDefinition] {
        own.compactMap { own in
            // An actor that was deleted stays deleted, and only a deploy changes a project's.
            guard let stored = self.mesh.definition(named: own.name), let spec = self.hub.spec(of: stored),
                spec.worker.flatMap({ ReleaseID($0) }) == nil, stored.path.shape == own.path.shape,
                case let contract = WorkerActorSpec(own)?.contract,
                self.hub.workers(of: stored).contains(where: { $0.actorCode?[spec.name]?.has(contract) == true })
            else { return nil }
            let next = self.definitionToStore(forActor: own, isNew: false)
            return next.handler == stored.handler ? nil : next
        }
    }

    /// Names the given version that gets the activations while it is attached. Nil leaves the choice to the mesh.
    ///
    /// - Parameter isForced: also if that version cannot read the states of the current one.
    public func pin(actor name: String, to version: String?, isForced: Bool = false) async throws {
        guard let definition = self.mesh.definition(named: name), let spec = self.hub.spec(of: definition) else {
            throw MeshError(
                .notFound, "no worker has registered an actor '\(name.prefix(64))'",
                hint: "'meshnode actors types' lists them")
        }
        if let release = spec.worker.flatMap({ ReleaseID($0) }) {
            throw MeshError(
                .conflict, "the actor \(name) runs in the current version of the project \(release.project)",
                hint: "choose another version with 'meshnode rollback \(release.project)'")
        }
        let given = Set(self.hub.workers(of: definition).compactMap { $0.actorCode?[spec.name]?.version })
        if let version, !given.contains(version) {
            throw MeshError(
                .invalidArgument, "no attached worker has \(name) at the given version '\(version.prefix(64))'",
                hint: given.isEmpty
                    ? "give the actor a version, and start its worker"
                    : "attached are: \(given.sorted().joined(separator: ", "))")
        }
        var versions = spec.versions ?? ActorVersions()
        guard versions.pinned != version else { return }
        // The definition follows a worker's attaching a moment later, so the version that it is about to get counts too.
        var next = spec
        next.contract?.version = versions.current(among: Array(given))
        let obstacles = [spec, next].compactMap { ActorTakeover(of: $0)?.obstacle(to: version) }
        if version != nil, !isForced, let obstacle = obstacles.first {
            throw MeshError(.conflict, obstacle, hint: "add --force to pin it anyway")
        }
        versions.pinned = version
        try await self.apply([Self.definition(definition, with: versions)])
    }
}

extension ActorCode {
    fileprivate func has(_ contract: ActorContract?) -> Bool {
        self.version == contract?.version && self.methods == contract?.methods?.map(\.name)
            && self.browser == contract?.browserMethods
    }
}
