internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshEngine
internal import MeshServices
internal import MeshSupport
internal import MeshWorkspaces

struct FilesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "files", abstract: "Put, get, list and compare the files that an agent works on.",
        subcommands: [FilesPutCommand.self, FilesGetCommand.self, FilesListCommand.self, FilesDiffCommand.self])
}

/// Names a workspace: that of a session, or that of a run.
struct WorkspaceSelection: ParsableArguments {
    @Option(help: ArgumentHelp("The agent that the session belongs to.", valueName: "NAME"), completion: .agents)
    var agent: String?
    @Option(help: ArgumentHelp("The files of this session.", valueName: "NAME"), completion: .sessions)
    var session: String?
    @Option(help: ArgumentHelp("The API key or JWT subject that owns the session.", valueName: "NAME"))
    var owner: String?
    @Option(help: ArgumentHelp("The files of this run, instead of a session's.", valueName: "ID")) var run: String?
    @Option(help: ArgumentHelp("With --run: the files after the step with this key or name.", valueName: "KEY"))
    var step: String?
    @Option(help: ArgumentHelp("Only this file or directory of the workspace.", valueName: "PATH")) var path: String?

    func validate() throws {
        let isSession = self.agent?.isEmpty == false && self.session?.isEmpty == false && self.run ?? self.step == nil
        guard isSession || self.run?.isEmpty == false && self.agent ?? self.session ?? self.owner == nil else {
            throw ValidationError("give --agent and --session, or else --run, which may have a --step")
        }
    }

    /// The route, up to its last segment.
    var root: String {
        let session = "/v1/agents/\(percentEncoded(self.agent ?? ""))/sessions/\(percentEncoded(self.session ?? ""))"
        return (self.run.map(NodeAPI.path) ?? session) + "/workspace"
    }

    /// Names the workspace in a `LastCopy`. A run has that of its session.
    func identity(on node: NodeAPI) async throws -> [String] {
        guard let id = self.run else { return [self.agent ?? "", self.session ?? ""] }
        let run = try await node.run(id, page: nil).value
        return run.session.map { [run.agent, $0] } ?? [run.id]
    }

    func parameters(from first: String? = nil) -> String {
        query(["owner": self.owner, "step": self.step, "path": self.path, "from": first])
    }
}

struct FilesPutCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "put", abstract: "Copy a directory's content, or a file, into a session's workspace.",
        discussion: """
            It keeps modes, times and links, includes hidden files such as .git, and stores all of them or none. It \
            creates the session if there is none. The session must have no open run.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "A directory or a file.", completion: .file()) var source: String
    @Option(help: ArgumentHelp("The agent that the session belongs to.", valueName: "NAME"), completion: .agents)
    var agent: String
    @Option(help: ArgumentHelp("The name of the session.", valueName: "NAME"), completion: .sessions) var session:
        String
    @Option(help: ArgumentHelp("The API key or JWT subject that owns the session.", valueName: "NAME"))
    var owner: String?
    @Option(help: ArgumentHelp("Put it into this directory of the workspace.", valueName: "PATH")) var path: String?
    @Flag(help: "Remove what the workspace, or that directory, had before.") var replace = false

    func run() async throws {
        let archive = try withLocalFiles { try LocalArchive(of: self.source) }
        func route(isDryRun: Bool) -> String {
            "/v1/agents/\(percentEncoded(self.agent))/sessions/\(percentEncoded(self.session))/workspace"
                + query([
                    "owner": self.owner, "path": self.path, "replace": self.replace ? "true" : nil,
                    "dry_run": isDryRun ? "true" : nil,
                ])
        }
        let put = try await self.withNode { node in
            // A refusal in the middle of an upload may reach the client only as a closed connection.
            _ = try await node.request("PUT", route(isDryRun: true))
            do {
                let answer = try await node.upload(
                    "PUT", route(isDryRun: false), type: "application/x-tar", archive.next)
                return try node.decode(Workspaces.Put.self, from: answer.body)
            } catch { throw archive.failure.map { CommandFailure("\($0)", hint: "nothing was stored") } ?? error }
        }
        archive.noteCopy(to: [self.agent, self.session])
        try self.output.show(put) {
            printLine(
                printable(
                    "put \(counted(put.files, "file")) (\(Human.bytes(put.bytes))) into session \(self.session) of \(self.agent)"
                ))
        }
    }
}

struct FilesGetCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Copy the files of a workspace into a directory.",
        discussion: """
            It keeps a file that you have changed since the last put or get, one that was never copied to or \
            from this workspace, and one that is newer than the workspace's. It removes none. It leaves a .git \
            that is there as it is. It replaces a link instead of following it, and so never writes outside the \
            directory.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The directory to write to, which is created if it is missing.", completion: .directory)
    var target: String
    @Flag(help: "Also replace files that may have your own changes.") var force = false
    @OptionGroup var selection: WorkspaceSelection

    func run() async throws {
        let route = self.selection.root + "/archive" + self.selection.parameters()
        let done = try await self.withNode { node in
            let workspace = try await self.selection.identity(on: node)
            return try await node.reading(route) { response in
                do {
                    try FileManager.default.createDirectory(atPath: self.target, withIntermediateDirectories: true)
                } catch {
                    throw CommandFailure(
                        "cannot create the directory \(self.target)", hint: "name a directory that you may write to")
                }
                do {
                    let copy = LastCopy(between: self.target, and: workspace)
                    var extraction = Extraction(
                        into: try LocalDirectory(at: self.target), replacesAll: self.force, lastCopy: copy)
                    try await extraction.add(TarReader(response.next))
                    return extraction
                } catch let error as LocalFileError { throw CommandFailure("\(self.target): \(error)") }
            }
        }
        for path in done.repositories {
            warn(
                printable(
                    "your \(path) is left as it was; for the workspace's commits, get the files into a new directory"))
        }
        try self.output.show(["files": done.count]) {
            printLine(printable("wrote \(counted(done.count, "file")) into the directory \(self.target)"))
        }
        guard !done.kept.isEmpty else { return }
        throw CommandFailure(
            "kept \(counted(done.kept.count, "file")) that may have your own changes: "
                + done.kept.prefix(10).map(\.text).joined(separator: ", "),
            hint: "get the files into another directory, or add --force to replace yours")
    }
}

struct FilesListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List the files of a workspace.",
        discussion: "The table leaves out what is inside .git, unless --path names that.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var selection: WorkspaceSelection

    func run() async throws {
        let root = self.selection.root
        var files = [WorkspaceView.Listing.Entry]()
        var next = String?.none
        try await self.withNode { node in
            repeat {
                let route = root + self.selection.parameters(from: next)
                let page = try await node.decoded(WorkspaceView.Listing.self, route, timeout: .seconds(120)).value
                if next == nil { noteOpenRun(page.openRun) }
                files += page.files
                next = page.next
            } while next != nil
        }
        try self.output.show(["files": files]) {
            var table = Table([.left("MODE"), .right("SIZE"), .left("MODIFIED"), .left("PATH")])
            let showsGit = self.selection.path?.names.contains(".git") == true
            for file in files where showsGit || !file.path.names.dropLast().contains(".git") {
                let name = file.path + (file.type == "directory" ? "/" : file.target.map { " -> " + $0 } ?? "")
                table.add([
                    file.mode, file.type == "file" ? Human.bytes(file.size) : "-", file.modified, printable(name),
                ])
            }
            printLine(table.text(width: nil, color: Terminal.hasColor))
        }
    }
}

struct FilesDiffCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff",
        abstract: "Print what a run or a step has changed, or how a session differs from what was put.",
        discussion: "The output is a patch that 'git apply' takes. It leaves out .git, and binary or large files.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var selection: WorkspaceSelection

    func run() async throws {
        let root = self.selection.root
        var changes = [WorkspaceView.Diff.Change]()
        var next = String?.none
        try await self.withNode { node in
            repeat {
                let route = root + "/diff" + self.selection.parameters(from: next)
                let page = try await node.decoded(WorkspaceView.Diff.self, route, timeout: .seconds(120)).value
                if next == nil { noteOpenRun(page.openRun) }
                changes += page.changes
                next = page.next
            } while next != nil
        }
        try self.output.show(["changes": changes]) {
            // A patch needs its exact bytes, and a terminal must not obey them.
            for change in changes {
                guard !change.patch.contains("\nBinary files ") else {
                    warn(
                        raw: printable("[\(change.path) was \(change.change), and is binary or too large for a patch]"))
                    continue
                }
                printRaw(Array((Terminal.isInteractive ? printableText(change.patch) : change.patch).utf8))
            }
            if changes.isEmpty { warn(raw: "[no changes]") }
        }
    }
}

private func noteOpenRun(_ id: String?) {
    guard let id else { return }
    warn(raw: printable("[the session gets the changes of its open run when that ends; --run \(id) shows them]"))
}

private func withLocalFiles<Value>(_ body: () throws -> Value) throws -> Value {
    do { return try body() } catch let error as LocalFileError { throw CommandFailure("\(error)") }
}
