internal import ArgumentParser
internal import FoundationEssentials
internal import MeshCore
internal import MeshDaemon
internal import MeshRaft
internal import MeshStorage

/// What lies on the disk of a stopped node.
struct DataCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "data", abstract: "Inspect the data directory of a stopped node.",
        discussion: "These commands change nothing. A running node locks its data directory, so stop it first.",
        subcommands: [VerifyDataCommand.self, DumpDataCommand.self])
}

/// Where the data are. The lock is held while they are read: a daemon that started meanwhile would change them.
struct DataOptions: ParsableArguments {
    @OptionGroup var directory: DataDirectoryOptions
    @Option(
        name: .customLong("data-dir"), help: ArgumentHelp("The data directory (or MESHNODE_DATA).", valueName: "DIR"))
    var dataDirectory: String?

    var named: String? { self.directory.dataDirectory ?? self.dataDirectory }

    func path() throws -> String {
        try self.directory.check(beside: self.dataDirectory)
        return dataDirectoryPath(named: self.named)
    }

    func inspect<Result>(_ body: (DataInspection) throws -> Result) throws -> Result {
        let path = try self.path()
        let directory = try DataDirectory(existing: path)
        guard directory.hasDatabase else {
            throw CommandFailure(
                "there is no database in \(path)", hint: "give the data directory of a node with --data",
                status: .notFound
            )
        }
        let lock = try Self.lock(directory)
        defer { withExtendedLifetime(lock) {} }
        do { return try body(try DataInspection(directory: directory.database)) } catch let error as StorageError {
            throw CommandFailure("\(error)")
        }
    }

    private static func lock(_ directory: DataDirectory) throws -> DirectoryLock {
        do { return try directory.lock() } catch let error as MeshError where error.code == .conflict {
            throw CommandFailure(
                "a daemon is running on \(directory.path)",
                hint: "stop it first: its files would change while they are read")
        }
    }
}

struct VerifyDataCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Verify all checksums, the log order, and that no fsynced write was lost.",
        discussion: """
            Exits with 1 if data is damaged or lost. Anything that the next start repairs automatically is reported \
            as a note and does not affect the exit code.
            """)

    @OptionGroup var data: DataOptions
    @OptionGroup var output: OutputOptions

    func run() throws {
        let report = try self.data.inspect { $0.verify() }
        try self.output.show(report) { printLine(DataText.verification(report, color: Terminal.hasColor)) }
        guard report.count(.damage) + report.count(.loss) == 0 else { throw ExitCode(ExitStatus.failed.rawValue) }
    }
}

struct DumpDataCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dump",
        abstract: "List the groups with a replica in the directory, or the log entries of one group.")

    private static let limitMax = 100_000

    @OptionGroup var data: DataOptions
    @Option(help: ArgumentHelp("List the entries of this group's log.", valueName: "NUMBER")) var group: UInt32?
    @Option(help: ArgumentHelp("With --group: index of the first entry.", valueName: "INDEX")) var from: UInt64 = 0
    @Option(help: ArgumentHelp("With --group: maximum number of entries.", valueName: "COUNT")) var limit = 1_000
    @Flag(help: "Also print the entries' payloads, in hexadecimal.") var payload = false
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard 1...Self.limitMax ~= self.limit else {
            throw ValidationError("--limit \(self.limit) is not between 1 and \(Self.limitMax)")
        }
        guard self.group != .max else { throw ValidationError("--group \(UInt32.max) is not a valid group") }
        guard self.group != nil || (self.from == 0 && !self.payload) else {
            throw ValidationError("--from and --payload require --group")
        }
    }

    func run() throws {
        guard let group = self.group else {
            let report = try self.data.inspect { $0.groups() }
            return try self.output.show(report) { printLine(DataText.groups(report, width: Terminal.width)) }
        }
        let entries = try self.data.inspect { data in
            guard try data.holds(GroupID(group)) else {
                throw CommandFailure(
                    "there is no group \(group)", hint: "list the groups with 'meshnode data dump'",
                    status: .notFound)
            }
            return try data.entries(of: GroupID(group), from: self.from, limit: self.limit, withPayload: self.payload)
        }
        try self.output.show(["entries": entries]) { printLine(DataText.entries(entries)) }
    }
}

/// The directory that a flag names, or else that of the environment, or else the default.
func dataDirectoryPath(named: String?) -> String {
    let environment = ProcessInfo.processInfo.environment
    return named ?? environment["MESHNODE_DATA"] ?? defaultDataDirectory(home: environment["HOME"])
}
