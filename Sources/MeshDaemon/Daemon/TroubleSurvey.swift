internal import MeshAPI
internal import MeshAgents
internal import MeshChannels
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshMembership
internal import MeshRuntime
internal import MeshServices
internal import MeshSupport

/// Asks the members what is going wrong, since each knows only its own machine and the work of its own partitions.
struct TroubleSurvey: MeshService {
    struct Outcome {
        var runs: [Warning] = []
        var actors: [StuckActors] = []
        /// About the other members' machines and partitions.
        var members: [Warning] = []
        /// Nil unless a member with a replica of the meta group has answered.
        var servers: [ExpectedServer]?
        var hasUnavailablePartitions = false
    }

    private struct Report: Codable, Sendable {
        var runs: RunTroubles.Report
        /// Notes about the member's machine, certificate, watched directory and channels.
        var own: [Note]
        /// Notes about partitions that have no leader.
        var partitions: [Note]
        /// Nil from a member without a replica of the meta group, and from 0.5.
        var servers: [Server]?
        /// Whether the first note of `partitions` is about the member's own damaged replicas. Nil from 0.5.
        var hasStoppedReplicas: Bool?
        /// Nil from 0.6.
        var actors: [StuckActors]?
    }

    private struct Server: Codable, Sendable {
        var id: String
        var name: String
        var high: UInt64
        var low: UInt64
        var port: UInt16
        var holdsReplicas: Bool

        init(_ server: ExpectedServer) {
            self.id = server.id.description
            self.name = server.name
            (self.high, self.low, self.port) = (server.endpoint.high, server.endpoint.low, server.endpoint.port)
            self.holdsReplicas = server.holdsReplicas
        }

        var expected: ExpectedServer? {
            let endpoint = Endpoint(high: self.high, low: self.low, port: self.port)
            return NodeID(self.id).map {
                ExpectedServer(id: $0, name: self.name, endpoint: endpoint, holdsReplicas: self.holdsReplicas)
            }
        }
    }

    private struct Note: Codable, Sendable {
        var text: String
        var fix: String
        var isGrave: Bool

        init(_ warning: Warning) {
            self.text = warning.text
            self.fix = warning.fix
            self.isGrave = warning.isGrave
        }

        func warning(on node: String) -> Warning {
            Warning("on \(node), \(self.text)", fix: self.fix, isGrave: self.isGrave)
        }
    }

    /// A member that takes longer is left out.
    private static let timeout = Duration.milliseconds(500)
    /// A worker that restarts is no trouble.
    private static let unservedSecondsMin: UInt64 = 30
    /// An agent is failing if at least so many of its recent runs have failed, and at least half of them.
    private static let failuresMin = 5
    private static let certificateSecondsMin = 14 * 86_400
    /// The most warnings of each kind.
    private static let warningsMax = 10

    let engine: Engine
    let runtime: Runtime
    let room: RoomGuard
    let tls: TLSCertificate?
    let sandboxes: SandboxWarnings
    let slack: SlackSockets
    let tickets: TicketPollers
    let leaks: LeakWatch
    let definitionFaults: DefinitionFaults

    var name: String { "troubles" }

    func receive(notice: [UInt8]) {}

    func answer(_ request: [UInt8]) async -> [UInt8] {
        let schedules = ScheduleService(self.engine, administration: self.runtime)
        let runs = await self.engine.troubles.report(of: self.engine, isActive: schedules.isActive)
        let partitions = self.runtime.warnings.filter(\.isGrave)
        return JSON.encode(
            Report(
                runs: runs, own: self.ownWarnings.map(Note.init), partitions: partitions.map(Note.init),
                servers: self.runtime.expectedServers?.map(Server.init),
                hasStoppedReplicas: self.runtime.hasStoppedReplicas, actors: Array(self.runtime.stuckActors.prefix(100))
            ))
    }

    /// Nil without TLS.
    var certificateSecondsLeft: Int? { self.tls?.expiry.map { $0 - Int(wallClock() / 1_000) } }

    var ownWarnings: [Warning] {
        let channels = (self.slack.troubles + self.tickets.troubles).prefix(Self.warningsMax)
        let machine = self.room.warnings + self.leaks.warnings + self.certificateWarnings
        return machine + self.definitionFaults.directoryWarnings + channels.map { Warning($0.text, fix: $0.fix) }
    }

    private var certificateWarnings: [Warning] {
        guard let left = self.certificateSecondsLeft, left < Self.certificateSecondsMin else { return [] }
        let when = left > 0 ? "expires in \(Human.duration(seconds: Double(left)))" : "has expired"
        let fix = "replace the files of --tls-cert and --tls-key; the node loads them without a restart"
        return [Warning("the TLS certificate \(when)", fix: fix, isGrave: left <= 0)]
    }

    /// Warnings about the runs and actors of the whole mesh, and about the other members' machines.
    func warnings(among members: [Member]) async -> Outcome {
        let reports = await withTaskGroup(of: (MemberDescription, Report?).self) { group in
            for member in members.filter({ $0.state == .alive }).map(\.description) {
                group.addTask {
                    let answer = try? await self.runtime.request(
                        [], of: self.name, on: member.id, timeout: Self.timeout)
                    return (member, answer.flatMap { try? JSON.decode(Report.self, from: $0) })
                }
            }
            return await group.reduce(into: []) { $0.append($1) }.sorted { $0.0.name < $1.0.name }
        }
        var runs = RunTroubles.Report()
        var others = [Warning]()
        var partitions = [Warning]()
        for case (let member, let report?) in reports {
            runs.add(report.runs)
            guard member.id != self.runtime.localNode else { continue }
            // Damage is a cause that only its member knows, while all see the partitions that lack a leader.
            let damage = report.partitions.prefix(report.hasStoppedReplicas == true ? 1 : 0)
            others += (report.own + damage).map { $0.warning(on: member.name) }
            partitions += report.partitions.dropFirst(damage.count).map { $0.warning(on: member.name) }
        }
        // A node that has no replica of those partitions would say nothing.
        let isUnavailableHere = self.runtime.warnings.contains(where: \.isGrave)
        if !isUnavailableHere { others += partitions.prefix(1) }
        let actors = StuckActors.merged(reports.flatMap { $0.1?.actors ?? [] })
        return Outcome(
            runs: self.warnings(of: runs), actors: Array(actors.prefix(Self.warningsMax)),
            members: Array(others.prefix(Self.warningsMax)),
            servers: reports.lazy.compactMap { $0.1?.servers }.first?.compactMap(\.expected),
            hasUnavailablePartitions: isUnavailableHere || reports.contains { $0.1?.partitions.isEmpty == false })
    }

    private func warnings(of report: RunTroubles.Report) -> [Warning] {
        func each<Value>(_ values: [String: Value], _ warning: (String, Value) -> Warning?) -> [Warning] {
            Array(values.sorted { $0.key < $1.key }.compactMap(warning).prefix(Self.warningsMax))
        }
        let unserved = each(report.unserved) { agent, waiting in
            guard waiting.seconds >= Self.unservedSecondsMin else { return nil }
            let runs = "\(counted(waiting.runs, "run")) of \(agent) \(waiting.runs == 1 ? "has" : "have") waited"
            let (text, fix) =
                waiting.needsWorker
                ? ("a worker", "start one; 'meshnode workers' shows those that are attached, with their versions")
                : (
                    "a node that meets its requirements",
                    "'meshnode runs show' of one of them names the command that explains it"
                )
            return Warning("\(runs) up to \(Human.duration(seconds: Double(waiting.seconds))) for \(text)", fix: fix)
        }
        let failing = each(report.ends) { agent, ends in
            guard ends.failed >= Self.failuresMin, 2 * ends.failed >= ends.total else { return nil }
            return Warning(
                "\(ends.failed) of the \(ends.total) runs of \(agent) that ended in the last minutes have failed",
                fix: "'meshnode runs list --agent \(agent) --status failed' lists them")
        }
        let stalled = each(report.stalled) { agent, count in
            Warning(
                "\(counted(count, "run")) of \(agent) \(count == 1 ? "does" : "do") not fit its code",
                fix: "'meshnode runs list --stalled' shows what differs")
        }
        let skipping = each(report.skipping) { schedule, skips in
            Warning(
                "the schedule \(percentDecoded(schedule) ?? schedule) has skipped \(counted(skips.count, "due time")) in a row, "
                    + "since its run \(skips.run) is still open",
                fix: "'meshnode runs show \(skips.run.prefix(12))' says what that waits for")
        }
        let paused = QueuePause.agents(in: self.runtime).prefix(Self.warningsMax).map {
            Warning("the queue of \($0) is paused", fix: "'meshnode queue resume \($0)' lets its runs begin")
        }
        let unconfined = Array(self.sandboxes.ofMesh.prefix(Self.warningsMax))
        return unserved + failing + stalled + skipping + paused + unconfined
    }
}
