internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshEngine
internal import MeshServices
internal import MeshSupport
internal import MeshWorkspaces

struct FilesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "files", abstract: "Put, get, list and compare the files that an agent works on.",
        subcommands: [
            FilesPutCommand.self, FilesGetCommand.self, FilesListCommand.self, FilesDiffCommand.self,
            FilesBaseCommand.self,
        ])
}

/// Names a workspace: that of a session or of a run, or a base.
struct WorkspaceSelection: ParsableArguments {
    @Option(help: ArgumentHelp("The agent that the session belongs to.", valueName: "NAME"), completion: .agents)
    var agent: String?
    @Option(help: ArgumentHelp("The files of this session.", valueName: "NAME"), completion: .sessions)
    var session: String?
    @Option(help: ArgumentHelp("The API key or JWT subject that owns the session.", valueName: "NAME"))
    var owner: String?
    @Option(help: ArgumentHelp("The files of this base, instead of a session's.", valueName: "NAME")) var base: String?
    @Option(help: ArgumentHelp("The files of this run, instead of a session's.", valueName: "ID")) var run: String?
    @Option(help: ArgumentHelp("With --run: the files after the step with this key or name.", valueName: "KEY"))
    var step: String?
    @Option(help: ArgumentHelp("Only this file or directory of the workspace.", valueName: "PATH")) var path: String?

    func validate() throws {
        if let base = self.base {
            let others = [self.session, self.owner, self.run, self.step].compactMap(\.self)
            guard !base.isEmpty, self.agent?.isEmpty == false, others.isEmpty else {
                throw ValidationError("give --base with --agent, and without a session or a run")
            }
            return
        }
        let isSession = self.agent?.isEmpty == false && self.session?.isEmpty == false && self.run ?? self.step == nil
        guard isSession || self.run?.isEmpty == false && self.agent ?? self.session ?? self.owner == nil else {
            throw ValidationError("give --agent and --session, or else --run, which may have a --step")
        }
    }

    /// The route, up to its last segment.
    var root: String {
        if let base = self.base { return BaseView.route(base, of: self.agent ?? "") + "/workspace" }
        let session = "/v1/agents/\(percentEncoded(self.agent ?? ""))/sessions/\(percentEncoded(self.session ?? ""))"
        return (self.run.map(NodeAPI.path) ?? session) + "/workspace"
    }

    func parameters(from first: String? = nil, ignored: Bool = false) -> String {
        query([
            "owner": self.owner, "step": self.step, "path": self.path, "from": first, "ignored": ignored ? "true" : nil,
        ])
    }
}

struct FilesPutCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "put", abstract: "Copy a directory's content, or a file, into a session's workspace or a base.",
        discussion: """
            It keeps modes, times and links, includes hidden files such as .git, and stores all of them or none. It \
            creates the session if there is none. The session must have no open run. It keeps a file that only the \
            workspace has changed since the last put or get with this directory. If both sides have changed a file, it \
            names that file and stores nothing. Of a directory, it leaves out the .env files that git does not track, \
            and refuses credentials in .git/config.

            With --base and no --session, a directory replaces what the base has at --path, and a file is added to it.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "A directory or a file.", completion: .file()) var source: String
    @Option(help: ArgumentHelp("The agent that the session belongs to.", valueName: "NAME"), completion: .agents)
    var agent: String
    @Option(help: ArgumentHelp("The name of the session.", valueName: "NAME"), completion: .sessions) var session:
        String?
    @Option(help: ArgumentHelp("The base to store. With --session, the base that it begins with.", valueName: "NAME"))
    var base: String?
    @Option(help: ArgumentHelp("The API key or JWT subject that owns the session.", valueName: "NAME"))
    var owner: String?
    @Option(help: ArgumentHelp("Put it into this directory of the workspace.", valueName: "PATH")) var path: String?
    @Flag(help: "Remove what the workspace, or that directory, had before.") var replace = false
    @Flag(help: "Also replace files that the workspace has changed.") var force = false

    func validate() throws {
        guard self.session ?? self.base != nil, self.base != "" else {
            throw ValidationError("give --session or --base")
        }
        guard self.session != nil || self.owner == nil else { throw ValidationError("--owner needs --session") }
    }

    func run() async throws {
        let archive = try withLocalFiles { try LocalArchive(of: self.source) }
        guard let session = self.session else { return try await self.put(archive, asBase: self.base ?? "") }
        try await self.warnOfChannel(session: self.session, of: self.agent, owner: self.owner)
        let root = "/v1/agents/\(percentEncoded(self.agent))/sessions/\(percentEncoded(session))/workspace"
        func route(isDryRun: Bool, revision: String? = nil) -> String {
            root
                + query([
                    "owner": self.owner, "path": self.path, "replace": self.replace ? "true" : nil,
                    "dry_run": isDryRun ? "true" : nil, "if_revision": revision, "base": self.base,
                ])
        }
        let (put, plan) = try await self.withNode { node in
            // A refusal in the middle of an upload may reach the client only as a closed connection.
            _ = try await node.request("PUT", route(isDryRun: true))
            let replacesAll = self.force || self.replace
            let versions = try await node.versions(
                root + "/versions" + query(["owner": self.owner, "path": self.path]))
            let plan = try self.plan(for: archive, against: versions)
            archive.omit(plan.kept)
            let target = route(isDryRun: false, revision: replacesAll ? nil : versions.revision)
            let put = try await node.put(archive, to: target, as: Workspaces.Put.self)
            return (put, plan)
        }
        plan.lastCopy.save()
        note(plan.kept, "kept the workspace's changes to", hint: "--force replaces them")
        note(
            plan.replaced, "replaced another version of",
            hint: "this directory has never exchanged them")
        try self.output.show(put) {
            printLine(
                printable(
                    "put \(counted(put.files, "file")) (\(Human.bytes(put.bytes))) into session \(session) of \(self.agent)"
                ))
        }
    }

    private func plan(for archive: LocalArchive, against versions: WorkspaceVersions) throws -> PutPlan {
        var comparison = Comparison(of: archive.directory, with: versions)
        if self.replace { comparison.lastCopy.forgetAll() }
        let plan = try withLocalFiles { try PutPlan(archive, comparison, replacesAll: self.force || self.replace) }
        guard plan.conflicts.isEmpty else {
            throw CommandFailure(
                "nothing was stored, because both sides have changed \(counted(plan.conflicts.count, "file")): "
                    + named(plan.conflicts),
                hint:
                    "get the workspace's files into another directory, merge your changes into them, and put that "
                    + "directory; --force would replace the workspace's changes to any of your files"
            )
        }
        return plan
    }
}

struct FilesGetCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Copy the files of a workspace into a directory.",
        discussion: """
            It keeps a file or a link that you have changed or removed since the last put or get with this directory. \
            If the workspace has changed it too, or a rewind has taken back your put of it, the command names it \
            and exits with 1. It removes nothing. It leaves a .git that is there as it is. It follows no link, and so \
            never writes outside the directory.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The directory to write to, which is created if it is missing.", completion: .directory)
    var target: String
    @Flag(help: "Also replace files that may have your own changes.") var force = false
    @OptionGroup var selection: WorkspaceSelection

    func run() async throws {
        try await self.warnOfChannel(
            session: self.selection.session, of: self.selection.agent, owner: self.selection.owner)
        let route = self.selection.root + "/archive" + self.selection.parameters()
        let done = try await self.withNode { node in
            try await node.reading(route) { response in
                // After the archive has been fixed, so that a rewind in between shows as a conflict.
                let versions = try await node.versions(
                    self.selection.root + "/versions" + self.selection.parameters())
                do {
                    try FileManager.default.createDirectory(atPath: self.target, withIntermediateDirectories: true)
                } catch {
                    throw CommandFailure(
                        "cannot create the directory \(self.target)", hint: "name a directory that you may write to")
                }
                do {
                    let comparison = Comparison(of: self.target, with: versions)
                    var extraction = Extraction(
                        into: try LocalDirectory(at: self.target), replacesAll: self.force, comparison: comparison)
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
        note(done.kept, "kept your changes to", hint: "--force replaces them")
        try self.output.show(["files": done.count]) {
            printLine(printable("wrote \(counted(done.count, "file")) into the directory \(self.target)"))
        }
        guard !done.conflicts.isEmpty else { return }
        throw CommandFailure(
            "kept \(counted(done.conflicts.count, "file")) whose changes conflict with the workspace's: "
                + named(done.conflicts),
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
        try await self.warnOfChannel(
            session: self.selection.session, of: self.selection.agent, owner: self.selection.owner)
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
        discussion: """
            The output is a patch with which 'git apply' reproduces the change, also of binary files, modes and links. \
            It leaves out .git. It also leaves out what git ignores, unless --path names that, and says so. If a file \
            is too large for a patch, the command prints no patch and exits with 1.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var selection: WorkspaceSelection
    @Flag(help: "Include the files that git ignores.") var ignored = false

    func run() async throws {
        try await self.warnOfChannel(
            session: self.selection.session, of: self.selection.agent, owner: self.selection.owner)
        var diff = try await self.withNode { node in
            var diff = try await self.page(from: nil, of: node)
            while let next = diff.next {
                let page = try await self.page(from: next, of: node)
                diff.changes += page.changes
                diff.next = page.next
            }
            return diff
        }
        noteOpenRun(exchange(&diff.openRun, with: nil))
        let missing = diff.changes.filter { Patch.lacksContent($0.patch) }.map(\.path)
        guard missing.isEmpty else {
            throw CommandFailure(
                "the node cannot make a patch for \(counted(missing.count, "file")): "
                    + missing.joined(separator: ", "),
                hint:
                    "a file in a patch has at most \(Patch.fileBytesMax >> 20) MiB; "
                    + "use 'meshnode files get', or limit the diff with --path")
        }
        try self.output.show(diff) {
            for change in diff.changes { Self.show(change) }
            if let ignored = diff.ignored {
                let names = ignored.paths.joined(separator: ", ")
                let text = "left out \(counted(ignored.count, "changed file")) that git ignores"
                warn(raw: printable("[\(text): \(names); --ignored includes them]"))
            } else if diff.changes.isEmpty {
                warn(raw: "[no changes]")
            }
        }
    }

    private func page(from next: String?, of node: NodeAPI) async throws -> WorkspaceView.Diff {
        let route = self.selection.root + "/diff" + self.selection.parameters(from: next, ignored: self.ignored)
        return try await node.decoded(WorkspaceView.Diff.self, route, timeout: .seconds(120)).value
    }

    /// A patch needs its exact bytes, and a terminal must not obey them.
    private static func show(_ change: WorkspaceView.Diff.Change) {
        if change.patch.isEmpty {
            warn(raw: printable("[\(change.path) has other permissions, which git does not record]"))
        } else if !Terminal.isInteractive {
            printRaw(Array(change.patch.utf8))
        } else if Patch.isBinary(change.patch) {
            printLine(
                printable("[\(change.path) was \(change.change); its binary patch goes only to a pipe or a file]"))
        } else {
            printRaw(Array(printableText(change.patch).utf8))
        }
    }
}

extension NodeAPI {
    func put<Value: Decodable>(_ archive: LocalArchive, to route: String, as type: Value.Type) async throws -> Value {
        do {
            let answer = try await self.upload("PUT", route, type: "application/x-tar", archive.next)
            return try self.decode(type, from: answer.body)
        } catch { throw archive.failure.map { CommandFailure("\($0)", hint: "nothing was stored") } ?? error }
    }

    fileprivate func versions(_ route: String) async throws -> WorkspaceVersions {
        try await self.decoded(WorkspaceVersions.self, route, timeout: .seconds(120)).value
    }
}

private func named(_ paths: [WorkPath]) -> String { paths.sorted().map(\.text).joined(separator: ", ") }

/// Unlike conflicts, these need no action, so only the first are named.
private func note(_ paths: [WorkPath], _ text: String, hint: String) {
    guard !paths.isEmpty else { return }
    let first = paths.sorted { ($0.isOfGit ? 1 : 0, $0) < ($1.isOfGit ? 1 : 0, $1) }.prefix(10)
    let names = named(Array(first)) + (paths.count > first.count ? ", …" : "")
    warn(raw: printable("[\(text) \(counted(paths.count, "file")): \(names); \(hint)]"))
}

private func noteOpenRun(_ id: String?) {
    guard let id else { return }
    warn(raw: printable("[the session gets the changes of its open run when that ends; --run \(id) shows them]"))
}

private func withLocalFiles<Value>(_ body: () throws -> Value) throws -> Value {
    do { return try body() } catch let error as LocalFileError { throw CommandFailure("\(error)") }
}
