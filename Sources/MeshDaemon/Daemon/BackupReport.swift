internal import MeshAPI
internal import MeshCore
internal import MeshGateway
internal import MeshJournal
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshRaft
package import MeshRunActors
internal import MeshRuntime
internal import MeshStorage

/// What a backup holds, and what a restore of it cannot bring back or may repeat.
package struct BackupReport: Sendable {
    package struct Caveat: Encodable, Sendable {
        /// For programs.
        package var kind: String
        package var text: String
        /// What it applies to, as far as the backup tells. At most 1,000.
        package var names: [String] = []
    }

    package var origin: BackupOrigin
    package var openRuns: StoredRuns.Sample
    package var caveats: [Caveat]
    /// The stored secrets and the projects' variables that the kept keys are known not to decrypt.
    var losses: [String]

    /// Throws if a restore with the kept keys would lose a secret.
    package func requireNoLoss(hint: String) throws {
        guard !self.losses.isEmpty else { return }
        let more = self.losses.count > 10 ? " and \(self.losses.count - 10) more" : ""
        let names = self.losses.prefix(10).joined(separator: ", ")
        throw MeshError(.conflict, "a restore would lose \(names)\(more), for lack of their keys", hint: hint)
    }
}

/// Which mesh a backup is of, and when it was taken.
package struct BackupOrigin: Sendable {
    /// A header is shorter than this.
    package static let bytesMax = 1 << 20

    package var mesh: String
    package var milliseconds: UInt64

    package var time: String { wallTime(self.milliseconds) }

    init(_ file: BackupFile) { (self.mesh, self.milliseconds) = (file.cluster.description, file.takenAt) }

    /// - Parameter start: the first bytes of a backup.
    package init(start: [UInt8]) throws {
        var rest = start[...]
        self.init(
            try BackupFile(name: "the backup") { count in
                defer { rest = rest.dropFirst(count) }
                return Array(rest.prefix(count))
            })
    }
}

/// Checks the snapshots of a backup as they are read, and collects its report.
struct BackupScan: SnapshotInspector {
    private var check: SnapshotCheck?
    private var isMeta = false
    private var meta = MetaState()
    private var runs = StoredRuns()
    private var plans = StoredPlans()
    private var dueTimers = 0
    private let now = wallClock()

    mutating func begin(_ position: LogPosition, of group: GroupID) {
        self.check = SnapshotCheck(position, of: group)
        self.isMeta = group == FirstGroups.meta
    }

    mutating func read(_ chunk: [UInt8]) {
        for entry in self.check?.read(chunk) ?? [] {
            if self.isMeta {
                try? self.meta.learn(entry.key, entry.value)
            } else if entry.key.starts(with: PartitionKeys.dues) {
                if let due = try? PartitionKeys.timer(ofDue: entry.key).due, due <= self.now { self.dueTimers += 1 }
            } else {
                self.runs.read(entry)
                self.plans.read(entry)
            }
        }
    }

    var isIntact: Bool { self.check?.isIntact == true }

    func report(of file: BackupFile, with kept: KeptKeys) -> BackupReport {
        let (unreadable, losses) = self.unreadable(with: kept)
        return BackupReport(
            origin: BackupOrigin(file), openRuns: self.runs.open, caveats: unreadable + self.caveats, losses: losses)
    }

    private var definitions: [ActorDefinition] { self.meta.definitions.entries.compactMap(\.definition) }

    /// What the original mesh has encrypted. The scan sees which key a secret or a project needs, but not the others.
    private func unreadable(with kept: KeptKeys) -> (caveats: [BackupReport.Caveat], losses: [String]) {
        let cause = kept.all.isEmpty ? "because a backup has no keys and --keys gave none" : nil
        let lost = cause.map { "lost, \($0)" } ?? "lost if their key is not among those of --keys"
        let webhooks = self.runs.withWebhooks
        var caveats: [BackupReport.Caveat] = [
            .init(
                kind: "push_credentials",
                text: "Push credentials, the webhooks of runs and browser tokens are \(lost). Set them again, or poll. "
                    + "This affects \(counted(webhooks.count, "open run")).",
                names: webhooks.names)
        ]
        let secrets = self.definitions.compactMap(StoredSecret.init).filter { $0.sealed.map(kept.canOpen) == false }
        let secretNames: [String] = secrets.map { ($0.namespace.map { $0 + "/" } ?? "") + $0.name }.sorted()
        if !secrets.isEmpty {
            caveats.append(
                .init(
                    kind: "secrets",
                    text: "\(counted(secrets.count, "stored secret is", "stored secrets are")) unreadable, "
                        + "\(cause ?? "because --keys lacks the key"). Set each again with 'meshnode secrets set'; "
                        + "'meshnode secrets list' shows their hosts.",
                    names: Array(secretNames.prefix(1_000))))
        }
        let projects = ((try? Project.all(in: self.meta.definitions)) ?? []).compactMap { project in
            project.current.map { (name: project.name, isReadable: self.plans.isReadable($0, with: kept)) }
        }.filter { $0.isReadable != true }
        if !projects.isEmpty {
            let fate =
                cause == nil && projects.allSatisfy { $0.isReadable == false }
                ? "lost, because --keys lacks the key" : lost
            caveats.append(
                .init(
                    kind: "project_variables",
                    text: "The variables of \(counted(projects.count, "deployed project")) are \(fate). Their "
                        + "workers start only after a deploy with --env-file.",
                    names: Array(projects.map(\.name).sorted().prefix(1_000))))
        }
        var losses: [String] = secretNames.map { "the secret \($0)" }
        for project in projects where project.isReadable == false { losses.append("the variables of \(project.name)") }
        return (caveats, losses)
    }

    private var caveats: [BackupReport.Caveat] {
        let keys = self.definitions.filter { $0.kind == APIKeys.kind && $0.json?["revoked"] == nil }
        let providerKeys = self.runs.withProviderKeys
        var caveats: [BackupReport.Caveat] = [
            .init(
                kind: "later_changes",
                text: "Runs, messages, deploys and all other changes that followed the backup are gone."),
            .init(
                kind: "once_steps",
                text: "Steps that began after the backup execute again with the same idempotency keys, also those "
                    + "marked 'once'. This affects schedules and \(counted(self.runs.open.count, "open run")).",
                names: self.runs.onceSteps),
            .init(
                kind: "revoked_keys",
                text: "API keys that were revoked or replaced since the backup are valid again, and newer ones are "
                    + "unknown. The backup has \(counted(keys.count, "unrevoked key")).",
                names: keys.map { ActorDefinition.name(inKey: $0.name) }),
            .init(kind: "erased_users", text: "End users who were erased since the backup are back. Erase them again."),
            .init(
                kind: "node_tokens",
                text: "The join token and each node's admin.token are new. The original nodes cannot join."),
            .init(
                kind: "node_files",
                text: "A backup has no files of a node: its settings, environment variables and certificates, the "
                    + "programs of handlers and of workers that were not deployed, and the files of models. Nor has "
                    + "it the contents of external databases and vector stores."),
        ]
        if providerKeys.count > 0 {
            caveats.append(
                .init(
                    kind: "provider_keys",
                    text: "Callers' provider keys are never stored, so the models of "
                        + "\(counted(providerKeys.count, "open run")) fail.", names: providerKeys.names))
        }
        if self.dueTimers > 0 {
            caveats.append(
                .init(
                    kind: "due_timers",
                    text: "\(counted(self.dueTimers, "timer is", "timers are")) overdue. Schedules fire, and runs "
                        + "time out or expire, as soon as the mesh runs unpaused."))
        }
        return caveats
    }
}
