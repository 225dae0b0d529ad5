internal import MeshAPI
internal import MeshCore
package import MeshPlacement
package import MeshWorkers

/// The versions of a deployed project. It is a hidden definition, so one commit changes it with the project's others.
///
/// This is a stored format. Times are in milliseconds since 1970.
package struct Project: Codable, Equatable, Sendable {
    package struct Adoption: Codable, Equatable, Sendable {
        package var code: String
        package var worker: Int

        package init(code: String, worker: Int) {
            self.code = code
            self.worker = worker
        }

        private enum CodingKeys: String, CodingKey { case code, worker }
    }

    package struct Version: Codable, Equatable, Sendable {
        package var name: String
        package var workers: Int
        /// When its first deploy, or the last one that followed a failure, began.
        package var created: UInt64
        /// When it last became the current one. Nil if it never has, or is being deleted.
        package var deployed: UInt64?
        /// A command is about to switch to it, and renews this lease.
        package var stagedUntil: UInt64?
        /// A rollback has left it, so another rollback passes over it.
        package var isRolledBack = false
        /// For each agent that may have runs from before its first deploy.
        package var adopts: [String: Adoption]?

        package init(name: String, workers: Int) {
            self.name = name
            self.workers = workers
            self.created = wallClock()
        }

        package var isStaged: Bool { self.stagedUntil ?? 0 > wallClock() }

        private enum CodingKeys: String, CodingKey {
            case name, workers, created, deployed, stagedUntil, isRolledBack, adopts
        }
    }

    private static let prefix = "project/"

    package let name: String
    /// The deployed ones are in the order of their switches.
    package var versions: [Version] = []
    /// The version that gets new runs.
    package var current: String?
    /// Counts the switches. A command fails if this has changed since it began.
    package var serial = 0
    package var switched: UInt64 = 0
    /// The keys of the current version's definitions.
    package var keys: [String] = []
    /// The keys that only earlier versions have, until they are deleted.
    package var leftovers: [String] = []
    /// The workers of `kind: Worker` that have lost agents to this project, while their runs of those may be open.
    package var predecessors: [String]?
    /// A deletion cannot be conditional, so no deploy proceeds while the collector holds this lease.
    package var collectingUntil: UInt64?

    private enum CodingKeys: String, CodingKey {
        case name, versions, current, serial, switched, keys, leftovers, predecessors, collectingUntil
    }

    /// An unknown project has no versions.
    package init(_ name: String, in table: DefinitionTable) throws {
        if case .named(_, let spec)? = table[Self.prefix + name]?.definition?.handler {
            self = try JSON.decode(Project.self, from: spec)
        } else {
            self.init(name: name)
        }
    }

    private init(name: String) { self.name = name }

    package static func all(in table: DefinitionTable) throws -> [Project] {
        try table.definitions(ofKind: MeshMark.kind).filter { $0.name.hasPrefix(Self.prefix) }
            .map { try Project(ActorDefinition.name(inKey: $0.name), in: table) }.filter { !$0.versions.isEmpty }
    }

    package var isCollecting: Bool { self.collectingUntil ?? 0 > wallClock() }

    /// The newest first.
    package var history: [Version] { self.versions.reversed().filter { $0.deployed != nil } }

    package subscript(version: String) -> Version? {
        get { self.versions.first { $0.name == version } }
        set {
            let index = self.versions.firstIndex { $0.name == version } ?? self.versions.count
            self.versions.removeAll { $0.name == version }
            if let newValue { self.versions.insert(newValue, at: index) }
        }
    }

    package func release(_ version: String, worker: Int? = nil) -> ReleaseID {
        ReleaseID(project: self.name, version: version, worker: worker)
    }

    /// Whether new runs go to this version, or are about to. A pin can send them to an earlier one.
    package func isActive(_ version: Version, in table: DefinitionTable) -> Bool {
        version.name == self.current || version.isStaged
            || self.keys.contains { table[$0]?.definition?.release?.version == version.name }
    }

    /// Nil removes the project.
    package mutating func switchTo(_ name: String?, defining keys: [String]) {
        if let name, var version = self[name] {
            if name != self.current { version.deployed = wallClock() }
            version.stagedUntil = nil
            version.isRolledBack = false
            self[name] = nil
            self.versions.append(version)
        }
        if name != self.current || name == nil {
            for index in self.versions.indices { self.versions[index].stagedUntil = nil }
            self.serial += 1
            self.switched = wallClock()
        }
        self.current = name
        self.leftovers = Set(self.leftovers + self.keys).subtracting(keys).sorted()
        self.keys = keys
    }

    package func definition() throws -> ActorDefinition {
        ActorDefinition(
            name: Self.prefix + self.name, path: try PathPattern("/meshnode/" + Self.prefix + self.name),
            handler: .named(kind: MeshMark.kind, spec: JSON.encode(self)), source: "")
    }
}
