internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshCore

struct StateRowsCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "rows", abstract: "Print a page of the rows of an actor's table, in the order of their keys.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The actor's path.") var path: String
    @Argument(help: "The table, as 'show' prints it.") var table: String
    @Option(help: ArgumentHelp("Begin after this key, such as 7 or '\"ann\"'.", valueName: "JSON")) var after: String?
    @Option(help: "The most rows to print, up to 1000.") var limit = 100

    func run() async throws {
        let path = try ActorPath(argument: self.path).description
        try await self.withNode { node in
            let page = try await node.rows(of: path, table: self.table, after: self.after, limit: self.limit)
            if page.records.isEmpty, case let tables = try await node.tables(of: path), !tables.contains(self.table) {
                let known = tables.isEmpty ? "" : "; it has " + tables.joined(separator: ", ")
                warn(printable("\(path) has no rows in a table '\(self.table)'\(known)"))
            }
            try self.output.show(page.json) {
                for row in page.records { printLine(printable(Self.text(of: row, valueBytesMax: .max))) }
                guard let next = page.next else { return }
                warn(raw: printable("There may be more; add --after='\(next.replacing("'", with: #"'\''"#))'"))
            }
        }
    }

    /// The key, the version of the code that wrote the row, and the value as it is stored.
    static func text(of row: [UInt8], valueBytesMax: Int) -> String {
        let members = (jsonMembers(of: row) ?? [:]).mapValues { String(decoding: row[$0], as: UTF8.self) }
        let parts = [
            members["key"], members["version"].map { "version \($0)" },
            members["value"].map { clipped($0, toBytes: valueBytesMax) },
        ]
        return parts.compactMap(\.self).joined(separator: "  ")
    }
}

struct StateImportCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "import", abstract: "Create actors from the output of 'state export'.",
        discussion: """
            It never overwrites an actor. It reports each actor and line that it refuses, imports the others, and then \
            exits with 1. An actor takes no turns until all its records are stored. If an import is interrupted, run it again.
            """)

    private static let blockBytes = 2 << 20

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The export, or - for standard input.") var file: String
    @Flag(help: "Also import actors that changed while they were exported.") var allowTorn = false
    @Flag(help: "Import actors without their waiting and delayed messages, instead of refusing them.")
    var dropMessages = false

    func run() async throws {
        try await self.withNode { node in
            var reader = try LineReader(path: self.file, bytesMax: Self.blockBytes, isPrompt: false)
            reader.holdsMessages = false
            var importer = ActorImporter(node, allowsTorn: self.allowTorn, dropsMessages: self.dropMessages)
            var number = 0
            while let block = try reader.next(countMax: .max) {
                let lines = block.split(separator: 0x0A, omittingEmptySubsequences: false)
                for line in lines.dropLast(block.last == 0x0A ? 1 : 0) {
                    number += 1
                    if line.contains(where: { $0 > 0x20 }) { try await importer.take(Array(line), number: number) }
                }
            }
            try await importer.finish()
            let summary = importer.summary
            try self.output.show(summary) {
                let others = [
                    (summary.present, "\(summary.present) already present"),
                    (summary.refused, "\(summary.refused) refused"),
                    (summary.badLines, counted(summary.badLines, "bad line")),
                    (summary.droppedMessages, counted(summary.droppedMessages, "message") + " dropped"),
                ]
                let parts = [counted(summary.imported, "actor") + " imported"] + others.filter { $0.0 > 0 }.map(\.1)
                printLine(parts.joined(separator: ", "))
            }
            guard summary.refused + summary.badLines == 0 else { throw ExitCode(ExitStatus.failed.rawValue) }
        }
    }
}
