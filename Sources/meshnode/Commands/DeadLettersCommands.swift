internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshSupport

struct DeadLettersCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "deadletters", abstract: "List, replay or purge messages that could not be processed.",
        discussion: """
            A message becomes a dead letter when it has used all attempts of its actor's retry policy, or when three \
            activations were lost before processing it. A caller that waits for the reply gets an error. A message \
            that nobody waits for also becomes a dead letter if its handler answers with an error that no retry rule \
            matches. Dead letters are never dropped. A partition has room for 1000, and then an actor that would add \
            one pauses.
            """,
        subcommands: [
            DeadLettersListCommand.self, DeadLettersShowCommand.self, DeadLettersReplayCommand.self,
            DeadLettersPurgeCommand.self,
        ], defaultSubcommand: DeadLettersListCommand.self)
}

struct DeadLettersListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List dead letters by partition, oldest first, one page at a time.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Only paths with this prefix, such as /text/.") var prefix = ""
    @Option(help: ArgumentHelp("Start after this id.", valueName: "ID")) var after: String?
    @Option(help: ArgumentHelp("Maximum number to list, up to 256.", valueName: "N")) var limit = 100

    func run() async throws {
        var query = "/v1/deadletters?limit=\(self.limit)&prefix=\(percentEncoded(self.prefix))"
        if let after = self.after { query += "&after=\(percentEncoded(after))" }
        let view = try await self.printResponse(DeadLettersView.self, query) { self.print($0) }
        try requireWholeList(leaderless: view.leaderless)
    }

    private func print(_ view: DeadLettersView) {
        var table = Table([
            .left("ID"), .flexible("PATH", min: 16), .left("SINCE"), .right("FAILURES"), .right("SIZE"),
            .flexible("REASON", min: 16),
        ])
        for letter in view.dead_letters {
            table.add([
                letter.id, letter.path, wallTime(letter.at), String(letter.failures),
                Human.bytes(Int(clamping: letter.bytes)), letter.reason,
            ])
        }
        printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
        if let next = view.next { warn("there may be more: --after \(next)") }
        warn(ofSilent: view.missing, "the partitions they lead are missing")
    }
}

struct DeadLettersShowCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(commandName: "show", abstract: "Show a dead letter with its body.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "An id from 'list', such as 17-3.") var id: String

    func run() async throws {
        try await self.printResponse(DeadLetterView.self, "/v1/deadletters/\(percentEncoded(self.id))") {
            self.print($0)
        }
    }

    private func print(_ letter: DeadLetterView) {
        printLine("id        \(letter.id)")
        printLine("path      \(printable(letter.path))")
        printLine("message   \(printable(letter.message_id))")
        printLine("sender    \(letter.sender.isEmpty ? "-" : printable(letter.sender))")
        if let kind = letter.kind { printLine("kind      \(printable(kind))") }
        if let method = letter.method { printLine("method    \(printable(method))") }
        if let isReplayable = letter.replayable {
            printLine(
                "replay    " + (isReplayable ? "possible" : "not possible, since its sender was told of the failure"))
        }
        printLine("since     \(wallTime(letter.at))")
        printLine("failures  \(letter.failures)")
        printLine("reason    \(printable(letter.reason))")
        if let body = letter.body { printLine("body      \(printable(body))") }
        if let body = letter.body_base64 { printLine("body      base64 \(body)") }
    }
}

private struct SelectionBody: Encodable {
    var ids: [String]?
    var prefix: String?
}

/// Something that is done to dead letters, each named or all of some paths.
protocol DeadLetterActCommand: DataDirectoryCommand {
    var ids: [String] { get }
    var prefix: String? { get }
    static var action: String { get }
    /// In the past tense.
    static var verb: String { get }
}

extension DeadLetterActCommand {
    func validate() throws {
        guard self.ids.isEmpty != (self.prefix == nil) else {
            throw ValidationError("give the ids of dead letters, or select paths with --prefix")
        }
    }

    func run() async throws {
        let body = JSON.encode(SelectionBody(ids: self.prefix == nil ? self.ids : nil, prefix: self.prefix))
        let view = try await self.printResponse(
            DeadLetterResultView.self, "/v1/deadletters/\(Self.action)", method: "POST", body: body,
            timeout: .seconds(120)
        ) {
            printLine("\(Self.verb) \($0.done.count)")
        }
        if !view.absent.isEmpty {
            warn("not found: \(printable(view.absent.prefix(16).joined(separator: ", ")))")
        }
        let refused = (view.refused ?? [:]).sorted { $0.key < $1.key }
        for (id, reason) in refused.prefix(16) { warn(printable("\(id) was not replayed: \(reason)")) }
        if refused.count > 16 { warn("nor were \(refused.count - 16) more") }
        if view.more { warn("there are more: run the command again") }
        warn(ofSilent: view.unreached, "run the command again later")
        guard view.leaderless == 0 else {
            throw CommandFailure(
                "skipped the dead letters of \(counted(view.leaderless, "partition")) without a leader",
                hint: "check them with 'meshnode partitions --lacking', then run the command again")
        }
        guard refused.isEmpty, !view.more else { throw ExitCode(ExitStatus.failed.rawValue) }
        guard self.prefix != nil || view.absent.isEmpty else { throw ExitCode(ExitStatus.notFound.rawValue) }
    }
}

struct DeadLettersReplayCommand: DeadLetterActCommand {
    static let configuration = CommandConfiguration(
        commandName: "replay", abstract: "Put dead letters back at the end of their mailboxes, without a deadline.")
    static let action = "replay"
    static let verb = "replayed"

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Ids from 'list'.") var ids: [String] = []
    @Option(help: ArgumentHelp("Select all paths with this prefix; / selects everything.", valueName: "PATH"))
    var prefix: String?
}

struct DeadLettersPurgeCommand: DeadLetterActCommand {
    static let configuration = CommandConfiguration(commandName: "purge", abstract: "Delete dead letters permanently.")
    static let action = "purge"
    static let verb = "purged"

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Ids from 'list'.") var ids: [String] = []
    @Option(help: ArgumentHelp("Select all paths with this prefix; / selects everything.", valueName: "PATH"))
    var prefix: String?
}
