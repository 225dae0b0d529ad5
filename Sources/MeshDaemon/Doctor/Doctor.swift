package import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshMembership
internal import MeshRuntime
internal import MeshServing
internal import MeshTransport

/// Everything that `doctor` looks at, put together.
package enum Doctor {
    /// Members that are examined, so many at a time: an examination takes a second or two and a dozen packets.
    private static let peersMax = 256
    private static let atOnce = 32
    /// For eight writes with fsync, also of a slow disk.
    private static let machineMax = Duration.seconds(20)

    /// Without a daemon: the machine, the directory, the ports, the seeds.
    package static func examine(_ configuration: NodeConfiguration) async -> DoctorView {
        let machine = await self.machine(MachineChecks(directory: configuration.data))
        return DoctorView(
            node: configuration.name, running: false,
            findings: self.usability(of: configuration.data) + machine + (await ExtractorChecks.findings())
                + (await SandboxCheck.findings())
                + (await PortChecks(configuration: configuration).findings()))
    }

    private static func usability(of path: String) -> [Finding] {
        guard let refusal = try? DataDirectory(existing: path).refusal() else { return [] }
        return [Finding(.problem, "folder", path, refusal.message, fix: refusal.hint)]
    }

    /// Examines a running daemon: its machine, and the ways to the other members.
    static func examine(_ node: NodeService) async -> DoctorView {
        let members = await node.members()
        let live = members.filter {
            $0.description.id != node.facts.id
                && ($0.state == .alive || $0.state == .suspect && node.mayHoldReplicas($0))
        }
        let links = node.linkReport(of: members)
        async let peers = self.peers(live, of: node, links)
        async let sandbox = SandboxCheck.findings()
        async let keys = node.keys()
        async let secrets = self.secrets(of: node)
        async let extractors = ExtractorChecks.findings()
        let survey = await node.troubles.warnings(among: members)
        let roster = node.roster(of: members, told: survey.servers)
        let machine = await self.machine(
            MachineChecks(directory: node.facts.directory, openFiles: ProcessReading.openFiles ?? 0))
        let absences = node.disk.refusal == nil ? roster.findings : []
        return DoctorView(
            node: node.facts.name, running: true,
            findings: machine + (await extractors) + (await sandbox) + self.contact(of: node, roster) + absences
                + (await peers)
                + (await self.neighbours(of: node, links)) + (await self.warnings(of: node, members, roster, survey))
                + KeyChecks.findings(await keys, node: node.facts.name) + (await secrets))
    }

    private static func secrets(of node: NodeService) async -> [Finding] {
        await SecretUses.faults(in: node.runtime).map {
            Finding($0.isUnreadable ? .problem : .warning, "secrets", $0.users, $0.error.message, fix: $0.error.hint)
        }
    }

    private static func machine(_ checks: MachineChecks) async -> [Finding] {
        await onThread(within: self.machineMax) { checks.findings() } ?? [
            Finding(
                .problem, "disk", checks.directory, "does not answer within \(self.machineMax)",
                fix:
                    """
                    a disk or network file system hangs: check dmesg and the mount; no message is \
                    acknowledged until then
                    """)
        ]
    }

    private static func peers(_ members: [Member], of node: NodeService, _ links: LinkReport) async -> [Finding] {
        let chosen = members.prefix(self.peersMax)
        let reports = await withTaskGroup(of: (Int, PathReport).self) { group in
            var reports: [Int: PathReport] = [:]
            for (index, member) in chosen.enumerated() {
                if index >= self.atOnce, let (done, report) = await group.next() { reports[done] = report }
                group.addTask {
                    let report = await node.network.examine(member.description.id)
                    return (index, report)
                }
            }
            for await (index, report) in group { reports[index] = report }
            return reports
        }
        let peers = chosen.enumerated().map { index, member in
            PeerChecks.Peer(
                name: member.description.name, endpoint: member.description.endpoint,
                version: member.description.version, report: reports[index] ?? PathReport(),
                isWorkstation: links.workstations.contains(member.description.id),
                advertisedFault: links.fault(of: member.description.id))
        }
        let checks = PeerChecks(
            own: (node.facts.name, node.network.address, Daemon.version), peers: peers,
            isWorkstation: links.workstations.contains(node.facts.id), advertisedFault: links.fault(of: node.facts.id),
            boundPort: node.network.boundPort)
        guard members.count > self.peersMax else { return checks.findings() }
        return checks.findings() + [
            Finding(.fine, "members", node.facts.name, "\(self.peersMax) of \(members.count) members were examined")
        ]
    }

    /// Whether the node is in touch with its mesh at all.
    private static func contact(of node: NodeService, _ roster: Roster) -> [Finding] {
        if let isolation = node.isolationWarnings(roster).first {
            return [Finding(.problem, "members", node.facts.name, isolation.text, fix: isolation.fix)]
        }
        guard node.phase() == .joining else { return [] }
        return [
            Finding(
                .problem, "members", node.facts.name, "has not joined: no seed has answered yet",
                fix: "check the --join addresses, that TCP and UDP reach them, and that their daemons are running")
        ]
    }

    /// Those that `status` shows too.
    private static func warnings(
        of node: NodeService, _ members: [Member], _ roster: Roster, _ troubles: TroubleSurvey.Outcome
    ) async -> [Finding] {
        let failing = node.warnings(about: await node.serving.troubles())
        let links = node.linkReport(of: members)
        let checks: [(name: String, warnings: [Warning])] = [
            ("ports", links.sharedAddresses), ("members", links.soleRelays),
            ("members", node.refusalWarnings(of: members) + node.machineWarnings(of: members) + troubles.members),
            ("partitions", node.pauseWarnings + node.partitionWarnings(roster, troubles)),
            ("limits", node.troubles.ownWarnings), ("definitions", node.definitionWarnings),
            ("serving", failing), ("runs", troubles.runs), ("actors", node.warnings(about: troubles.actors)),
        ]
        return checks.flatMap { check, all in
            all.map { Finding($0.isGrave ? .problem : .warning, check, node.facts.name, $0.text, fix: $0.fix) }
        }
    }

    /// Somebody must see when a process ends: each node keeps streams to its neighbours.
    private static func neighbours(of node: NodeService, _ links: LinkReport) async -> [Finding] {
        // A neighbour that cannot be dialled is a workstation, or is reported with its cause.
        let streams = await node.network.neighbours().filter { $0.isOpen || links.fault(of: $0.node) == nil }
        let missing = streams.filter { !$0.isOpen }.map { node.network.name(of: $0.node) ?? $0.node.short }
        guard !missing.isEmpty else {
            return streams.isEmpty
                ? []
                : [
                    Finding(
                        .fine, "members", node.facts.name,
                        "streams to its \(streams.count) neighbours in the ring are open")
                ]
        }
        return [
            Finding(
                .warning, "members", missing.joined(separator: ", "), "no stream to this neighbour in the ring is open",
                fix: "if this persists, allow TCP to it; without the stream, failures are detected later")
        ]
    }
}
