internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshSupport

struct SessionsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sessions", abstract: "List, read, rewind and delete conversations with agents.",
        subcommands: [
            SessionsListCommand.self, SessionsShowCommand.self, SessionsRewindCommand.self, SessionsDeleteCommand.self,
        ], defaultSubcommand: SessionsListCommand.self)
}

/// Names one session.
struct SessionSelection: ParsableArguments {
    @Argument(help: "The name of the session.", completion: .sessions) var session: String
    @Option(help: ArgumentHelp("The agent that it belongs to.", valueName: "NAME"), completion: .agents)
    var agent: String
    @Option(help: ArgumentHelp("The API key or JWT subject that owns it; by default the caller.", valueName: "NAME"))
    var owner: String?

    var path: String { "/v1/agents/\(percentEncoded(self.agent))/sessions/\(percentEncoded(self.session))" }

    func validate() throws {
        guard !self.agent.isEmpty, !self.session.isEmpty else {
            throw ValidationError("a name is empty; 'meshnode sessions list' shows the agents and sessions")
        }
    }
}

struct SessionsListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "List sessions, the latest first.")

    struct List: Codable, Sendable {
        var sessions: [JSONValue]
        var next: JSONValue
    }

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Option(help: ArgumentHelp("Only the sessions of this agent.", valueName: "NAME"), completion: .agents)
    var agent: String?
    @Option(help: ArgumentHelp("Only the sessions of this end user.", valueName: "NAME")) var user: String?
    @Option(help: ArgumentHelp("Only the sessions of this API key or JWT subject.", valueName: "NAME"))
    var owner: String?
    @Option(help: ArgumentHelp("Only sessions with this text in their name or title.", valueName: "TEXT"))
    var search: String?
    @Option(help: ArgumentHelp("How many sessions, at most 1000.", valueName: "N")) var limit = 20
    @Option(help: ArgumentHelp("Continue where an earlier listing ended.", valueName: "CURSOR")) var after: String?

    func run() async throws {
        var list = List(sessions: [], next: self.after.map(JSONValue.string) ?? .null)
        try await self.withNode { node in
            // A node looks at a bounded part of the index for each page.
            repeat {
                let filter = query([
                    "agent": self.agent, "user": self.user, "owner": self.owner, "q": self.search,
                    "after": list.next.string, "limit": String(self.limit - list.sessions.count),
                ])
                let page = try await node.decoded(List.self, "/v1/sessions" + filter).value
                list = List(sessions: list.sessions + page.sessions, next: page.next)
            } while list.sessions.count < self.limit && list.next != .null
        }
        try self.output.show(list) {
            printLine(SessionText.list(list.sessions))
            if let next = list.next.string { warn(raw: printable("There may be more: add --after \(next)")) }
        }
    }
}

struct SessionsShowCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "show", abstract: "Print a conversation, with the ids of its messages.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var selection: SessionSelection

    func run() async throws {
        try await self.warnOfChannel(
            session: self.selection.session, of: self.selection.agent, owner: self.selection.owner)
        var view = [String: JSONValue]()
        var messages = [JSONValue]()
        try await self.withNode { node in
            repeat {
                let page = query(["owner": self.selection.owner, "after": view["next"]?.string])
                view = try await node.decoded([String: JSONValue].self, self.selection.path + page).value
                messages += view["messages"]?.array ?? []
            } while view["next"]?.string != nil
        }
        view["messages"] = .array(messages)
        try self.output.show(view) { printLine(SessionText.details(.object(view))) }
    }
}

struct SessionsRewindCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "rewind", abstract: "Remove a user's message and all after it from a conversation.",
        discussion: """
            Without --keep-files, it puts the session's files back, which also takes back later puts. It undoes no other \
            effect of a tool, and lists the calls that it removes. The session must be idle.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var selection: SessionSelection
    @Option(help: ArgumentHelp("The first message to remove; 'sessions show' prints the ids.", valueName: "ID"))
    var before: String
    @Option(help: ArgumentHelp("Remove nothing unless the conversation ends with this message.", valueName: "ID"))
    var lastSeen: String?
    @Flag(help: "Leave the session's files as they are now.") var keepFiles = false

    func run() async throws {
        try await self.warnOfChannel(
            session: self.selection.session, of: self.selection.agent, owner: self.selection.owner)
        var body: [String: JSONValue] = ["before": .string(self.before)]
        if let lastSeen = self.lastSeen { body["last_seen"] = .string(lastSeen) }
        if self.keepFiles { body["keep_files"] = true }
        let path = self.selection.path + "/rewind" + query(["owner": self.selection.owner])
        try await self.printResponse(
            JSONValue.self, path, method: "POST", body: JSON.encode(body), timeout: .seconds(60)
        ) { printLine(SessionText.summary(ofRewind: $0)) }
    }
}

struct SessionsDeleteCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a conversation with its files, its runs and their memories.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var selection: SessionSelection
    @Flag(help: "Keep its runs, and what they have added to the semantic memory.") var keepRuns = false

    func run() async throws {
        try await self.warnOfChannel(
            session: self.selection.session, of: self.selection.agent, owner: self.selection.owner)
        let agent = self.selection.agent
        let session = self.selection.session
        let path =
            self.selection.path + query(["owner": self.selection.owner, "runs": self.keepRuns ? "false" : "true"])
        _ = try await self.withNode { try await $0.request("DELETE", path, timeout: .seconds(600)) }
        try self.output.show(["agent": agent, "session": session, "change": "deleted"]) {
            printLine(printable("session \(session) of \(agent) deleted" + (self.keepRuns ? "" : ", with its runs")))
        }
    }
}
