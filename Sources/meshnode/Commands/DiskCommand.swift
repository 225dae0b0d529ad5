internal import ArgumentParser
internal import MeshAPI
internal import MeshEngine
internal import MeshRuns
internal import MeshServices

struct DiskCommand: DataDirectoryCommand {
    enum Grouping: String, ExpressibleByArgument, CaseIterable { case agent, namespace }

    static let configuration = CommandConfiguration(
        commandName: "disk", abstract: "Show which agents, types of actors and namespaces use the disk.",
        discussion: """
            The sizes are estimates for one copy, before compression. A workspace counts with its current files, apart \
            from those of its base. STATE is keys, artifacts, shared files and bases. ACTORS is the state of actors, \
            and ROWS is their tables.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Option(help: "What the table has a line for.") var by = Grouping.agent

    func run() async throws {
        try await self.printResponse(DiskReport.self, "/v1/disk", timeout: .seconds(600)) { report in
            printLine(self.table(of: report.rows).text(width: Terminal.width, color: Terminal.hasColor))
            guard report.unmeasured > 0 else { return }
            let left = counted(report.unmeasured, "run or session that is", "runs or sessions that are")
            warn(raw: "Not counted: \(left) open and small, or from before 0.4.")
        }
    }

    private func table(of rows: [DiskReport.Row]) -> Table {
        func bytes(_ rows: [DiskReport.Row]) -> Int { rows.reduce(0) { $0 + $1.bytes } }
        let names: [Table.Column] =
            (self.by == .agent ? [.flexible("NAME", min: 8)] : []) + [.flexible("NAMESPACE", min: 9)]
        let kinds = DiskScan.Kind.allCases
        var table = Table(names + [.right("TOTAL")] + kinds.map { .right($0.rawValue.uppercased()) })
        let groups = Dictionary(grouping: rows) { (self.by == .agent ? [$0.name ?? "-"] : []) + [$0.namespace ?? "-"] }
        for (names, rows) in groups.sorted(by: { bytes($0.value) > bytes($1.value) }) {
            let parts = kinds.map { kind in rows.filter { $0.kind == kind } }
            table.add(names + ([rows] + parts).map { Human.bytes($0.isEmpty ? nil : bytes($0)) })
        }
        return table
    }
}
