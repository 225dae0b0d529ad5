internal import ArgumentParser
internal import MeshAPI
internal import MeshJournal

struct AuditCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit", abstract: "List who answered questions, and who changed definitions, keys and members.",
        discussion: "The newest entry comes first. A time is a duration before now, a date in UTC or an RFC 3339 time.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Option(
        help: ArgumentHelp(
            "Only this action, or all of a kind: question, definition, apikey, secret, user, key, member, mesh.",
            valueName: "ACTION")
    )
    var action: String?
    @Option(help: ArgumentHelp("Only this run, agent, definition, key or member.", valueName: "NAME"))
    var subject: String?
    @Option(help: ArgumentHelp("Only what this API key or JWT subject did.", valueName: "NAME")) var credential: String?
    @Option(help: ArgumentHelp("Only entries since: 2h, 2026-11-21 or 2026-11-21T12:00:00Z.", valueName: "TIME"))
    var since: String?
    @Option(help: ArgumentHelp("Only entries before this time.", valueName: "TIME")) var until: String?
    @Option(help: ArgumentHelp("At most this many entries.", valueName: "COUNT")) var limit = 100

    func validate() throws {
        guard self.limit > 0 else { throw ValidationError("--limit is a whole number above 0") }
    }

    func run() async throws {
        try await self.withNode { node in
            var entries = [AuditEntry]()
            var cursor = String?.none
            var page: AuditPage
            repeat {
                let parameters = query([
                    "action": self.action, "subject": self.subject, "credential": self.credential, "since": self.since,
                    "until": self.until, "after": cursor, "limit": String(min(1_000, self.limit - entries.count)),
                ])
                page = try await node.decoded(AuditPage.self, "/v1/audit" + parameters).0
                entries += page.entries
                cursor = page.next
            } while cursor != nil && entries.count < self.limit
            page.entries = entries
            try self.output.show(JSON.encode(page)) {
                printLine(entries.isEmpty ? "No entries." : Self.text(of: entries))
                if cursor != nil { warn(raw: "[there may be older entries; raise --limit]") }
            }
        }
    }

    private static func text(of entries: [AuditEntry]) -> String {
        var table = Table(["TIME", "CREDENTIAL", "ACTION", "SUBJECT", "DETAILS"].map { Table.Column.left($0) })
        for entry in entries {
            let details = entry.details.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value.json)" }
            table.add([
                entry.time.prefix(19) + "Z", entry.credential,
                entry.action + (entry.isUncertain == true ? " (uncertain)" : ""), entry.subject,
                details.joined(separator: " "),
            ])
        }
        return table.text(width: nil)
    }
}
