internal import ArgumentParser
internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshServices

struct CostCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "cost", abstract: "Sum the tokens and cost of the mesh's runs by agent, model, key or namespace.",
        discussion: "A time is a duration before now, a date in UTC or an RFC 3339 time: 7d, 2026-11-21, "
            + "2026-11-21T12:00:00Z. The period is widened to whole hours. Today's budgets follow the sums."
    )

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Option(help: ArgumentHelp("The start of the period; by default 30 days before its end.", valueName: "TIME"))
    var since: String?
    @Option(help: ArgumentHelp("The end of the period; by default now.", valueName: "TIME")) var until: String?
    @Option(help: ArgumentHelp("Any of agent, model, key and namespace, with commas.", valueName: "LIST")) var by =
        "agent,model,key"
    @Option(help: ArgumentHelp("Only this agent.", valueName: "NAME"), completion: .agents) var agent: String?
    @Option(help: ArgumentHelp("Only this model.", valueName: "NAME")) var model: String?
    @Option(help: ArgumentHelp("Only the runs of this API key.", valueName: "NAME")) var key: String?
    @Option(help: ArgumentHelp("Only this namespace.", valueName: "NAME")) var namespace: String?

    func run() async throws {
        let parameters = query([
            "since": self.since, "until": self.until, "by": self.by, "agent": self.agent, "model": self.model,
            "key": self.key, "namespace": self.namespace,
        ])
        try await self.printResponse(UsageReport.self, "/v1/usage" + parameters) { report in
            printLine(self.text(of: report))
            let tables = [
                Self.table("KEY", report.keyBudget.map { [($0.key, [$0.tokensPerDay, $0.used, $0.left])] }),
                Self.table("NAMESPACE", report.budgets?.map { ($0.namespace, [$0.tokensPerDay, $0.used, $0.left]) }),
            ].compactMap(\.self)
            if !tables.isEmpty { printLine("\nBudgets since 00:00 UTC\n\n" + tables.joined(separator: "\n\n")) }
        }
    }

    private static func table(_ title: String, _ budgets: [(String, [Int])]?) -> String? {
        guard let budgets else { return nil }
        var table = Table([.left(title), .right("TOKENS PER DAY"), .right("USED"), .right("LEFT")])
        for (name, counts) in budgets { table.add([name] + counts.map { String($0) }) }
        return table.text(width: nil)
    }

    private func text(of report: UsageReport) -> String {
        let period = printable("from \(report.since.prefix(16))Z to \(report.until.prefix(16))Z")
        guard !report.rows.isEmpty else { return "No usage \(period)." }
        let chosen = self.by.split(separator: ",").map(String.init)
        let names = chosen.isEmpty ? ["agent", "model", "key"] : chosen
        let amounts: [Table.Column] = [.right("STEPS"), .right("TOKENS IN"), .right("TOKENS OUT"), .right("COST")]
        var table = Table(names.map { Table.Column.left($0.uppercased()) } + amounts)
        for row in report.rows {
            let known = [
                "agent": row.agent == "" ? nil : row.agent, "model": row.model, "key": row.key,
                "namespace": row.namespace,
            ]
            let labels = names.map { known[$0, default: nil] ?? "-" }
            table.add(labels + Self.amounts(of: row))
        }
        table.add(["total"] + names.dropFirst().map { _ in "" } + Self.amounts(of: report.total))
        return "Usage \(period)\n\n" + table.text(width: nil)
    }

    /// The cost has four decimals.
    private static func amounts(of row: UsageRow) -> [String] {
        let units = Int(exactly: (row.cost * 10_000).rounded())
        var cost = units.map { "\($0 / 10_000).\(padded($0 % 10_000, to: 4))" } ?? String(row.cost)
        if row.unpriced == true { cost = row.cost > 0 ? cost + " + unknown" : "unknown" }
        return [String(row.steps), String(row.tokensIn), String(row.tokensOut), cost]
    }
}
