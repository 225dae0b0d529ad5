internal import MeshAPI
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshPlacement
internal import MeshServices
internal import MeshWorkers
internal import MeshWorkspaces

/// All that makes up a version besides its files. This is a stored format, and its digest is the version's name.
struct ReleasePlan: Codable, Sendable {
    /// How long the workers of an earlier version outlast their work.
    private static let earlierCooldown: JSONValue = "10s"
    /// The default of any `kind: Worker`.
    static let targetDepth = 8

    /// Without its variables.
    var source: ProjectSource
    /// The first words of the commands of its definitions.
    var programs: [String]
    /// The variables, encrypted. The cipher gives equal contents equal bytes.
    var sealed: String?
    /// True in every new plan. Without it, the version's environments may have packages from other sources than the
    /// project names, and today's installer would not find them, so a node keeps those that it has.
    var obeysSources: Bool?

    private enum CodingKeys: String, CodingKey { case source, programs, sealed, obeysSources }

    var version: String { String(contentDigest(of: JSON.encode(self)).prefix(ReleaseID.versionDigits)) }

    /// Nil if no member has their key, as after a restore.
    func variables(in mesh: any MeshClient) async throws -> [String: String]? {
        guard let sealed = self.sealed else { return [:] }
        return try? JSON.decode([String: String].self, from: await Encryption.open(stored: sealed, in: mesh))
    }

    /// The definitions of `kind: Worker`. Those of a version that is not active scale to zero.
    func workers(of version: Project.Version, in project: Project, isActive: Bool) throws -> [ActorDefinition] {
        let files = self.source.workers.enumerated().map { index, worker in
            let release = project.release(version.name, worker: index)
            var spec = worker.spec.object ?? [:]
            var replicas = spec["replicas"]?.object ?? [:]
            let least = JSONValue.integer(max(1, replicas["min"]?.integer ?? 1))
            replicas["max"] = replicas["max"] ?? least
            if version.isStaged { replicas["min"] = least }
            if !isActive {
                replicas["min"] = .integer(0)
                replicas["cooldown"] = Self.earlierCooldown
            }
            spec["replicas"] = .object(replicas)
            spec["directory"] = .string(DeployedPrograms.directory(of: release))
            // With another `version`, a new try does not wait out the failures of the last one.
            let metadata: JSONValue = [
                "name": .string(release.description), "version": .string(String(version.created)),
                "description": .string(worker.name),
            ]
            let document: JSONValue = [
                "apiVersion": "meshnode/v1", "kind": "Worker", "metadata": metadata, "spec": .object(spec),
            ]
            return DefinitionFiles.File(name: worker.name, text: document.json + "\n")
        }
        return try DefinitionFiles(files).read()
    }
}

extension ReleaseStore {
    func plan(of release: ReleaseID) async throws -> ReleasePlan {
        try JSON.decode(ReleasePlan.self, from: await self.read(.plan, of: release))
    }
}
