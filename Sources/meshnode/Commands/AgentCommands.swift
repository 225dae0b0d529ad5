internal import ArgumentParser
internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshSupport

/// What `run` and `chat` have in common.
struct AgentOptions: ParsableArguments {
    enum BusyPolicy: String, ExpressibleByArgument, CaseIterable { case queue, interrupt, reject, steer }

    @Argument(help: "The name of the agent.", completion: .agents) var agent: String
    @Option(help: ArgumentHelp("The conversation to continue, or to begin.", valueName: "NAME")) var session: String?
    @Option(
        help: ArgumentHelp(
            "For an admin: the owner of the session to continue. '' names that of a channel.", valueName: "NAME"))
    var owner: String?
    @Option(help: ArgumentHelp("A variable for the agent's prompt; may be given several times.", valueName: "K=V"))
    var context: [String] = []
    @Option(help: ArgumentHelp("A label to find the run by; may be given several times.", valueName: "NAME=VALUE"))
    var label: [String] = []
    @Option(
        parsing: .unconditional,
        help: ArgumentHelp("From -1000 to 1000; higher goes first among waiting runs. Default 0.", valueName: "N"))
    var priority: Int?
    @Option(help: ArgumentHelp("The end user that the run is for.", valueName: "NAME")) var user: String?
    @Option(help: ArgumentHelp("What to do if the session has an open run. Default queue.", valueName: "POLICY"))
    var onBusy: BusyPolicy?
    @Option(help: ArgumentHelp("The base that a new workspace begins with, instead of 'default'.", valueName: "NAME"))
    var base: String?
    @Option(help: ArgumentHelp("Post the run there when it ends or needs input.", valueName: "URL")) var webhook:
        String?
    @Option(help: ArgumentHelp("The secret that signs those posts, in base64.", valueName: "PATH"), completion: .file())
    var webhookSecretFile: String?

    func validate() throws {
        _ = try runLabels(self.label)
        guard self.session != nil || self.owner == nil else { throw ValidationError("--owner needs --session") }
    }

    func warnOfChannel(through runs: RunClient) async throws {
        try await runs.ask { await $0.warnOfChannel(session: self.session, of: self.agent, owner: self.owner) }
    }

    func body(
        _ input: JSONValue, session: String?, files: [String] = [], saved: EncodingOption? = nil, delay: String? = nil
    ) throws -> JSONValue {
        var variables: [String: JSONValue] = [:]
        for pair in self.context {
            let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            guard parts.count == 2, !parts[0].isEmpty else {
                throw CommandFailure(
                    "--context takes KEY=VALUE", hint: "for example: --context shop=Acme", status: .usage)
            }
            variables[parts[0]] = .string(parts[1])
        }
        var body = ["input": input, "session": session.map(JSONValue.string) ?? .null, "context": .object(variables)]
        if !files.isEmpty { body["files"] = .array(try Self.files(at: files, saved: saved)) }
        if !self.label.isEmpty { body["labels"] = .object(try runLabels(self.label).mapValues(JSONValue.string)) }
        body["priority"] = self.priority.map(JSONValue.integer)
        body["delay_ms"] = try delay.map { .integer(Int(clamping: try Duration($0, of: "--delay").wholeMilliseconds)) }
        body["webhook"] = self.webhook.map(JSONValue.string)
        let secret = try self.webhookSecretFile.map { try readText($0, limit: 4_096).filter { !$0.isWhitespace } }
        body["webhook_secret"] = secret.map(JSONValue.string)
        body["user"] = self.user.map(JSONValue.string)
        body["base"] = self.base.map(JSONValue.string)
        body["on_busy"] = self.onBusy.map { .string($0.rawValue) }
        // A turn takes no message that has a context.
        if self.onBusy == .steer, variables.isEmpty { body["context"] = nil }
        return .object(body)
    }

    /// With `--encoding`, text files are sent in UTF-8.
    static func files(at paths: [String], saved: EncodingOption? = nil) throws -> [JSONValue] {
        var room = RunFile.bytesMax
        return try paths.map { path in
            var bytes = try readInput(path, limit: room, fix: "a run takes at most \(RunFile.limits)")
            if let saved, saved.name != nil, paths.count == 1 || EncodingOption.isMeant(oneOfSeveral: bytes),
                [.text, .table, .html].contains(DocumentFormat(name: path, bytes: bytes))
            {
                // The mark overrules the encoding that a page names.
                let mark = DocumentFormat(name: path) == .html ? TextEncoding.byteOrderMark : []
                bytes = mark + Array(try decodeText(bytes, of: path, saved: saved).utf8)
            }
            room = max(0, room - bytes.count)
            let name: JSONValue = path == "-" ? .null : .string(String(path.split(separator: "/").last ?? ""))
            return ["name": name, "data": .string(Data(bytes).base64EncodedString())]
        }
    }
}

struct RunCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "run", abstract: "Run an agent and stream its answer.",
        discussion: """
            The answer goes to standard output, and tool calls to standard error. Ctrl-C cancels the run. The command \
            exits with 1 if the run fails or is canceled. At a terminal it asks you the run's questions; elsewhere it \
            exits with 6 when the run needs input. If the run stalls, the command says why and keeps waiting.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var call: AgentOptions
    @Argument(help: "The input as text; - reads it from standard input.") var text: String?
    @Option(help: ArgumentHelp("The input as JSON, instead of text.", valueName: "JSON")) var input: String?
    @Option(help: ArgumentHelp("The same key and input attach to the same run.", valueName: "KEY")) var idempotencyKey:
        String?
    @Option(
        name: .customLong("file"),
        help: ArgumentHelp("An image or a document for the model; may be given several times.", valueName: "PATH"),
        completion: .file())
    var files: [String] = []
    @Option(help: ArgumentHelp("Begin the run after this time, such as 30s or 2h.", valueName: "DURATION"))
    var delay: String?
    @Flag(help: "Print the run's id as soon as the run is durable, and do not wait.") var detach = false
    @Flag(help: "The same as -o json: print the whole run when it has ended.") var json = false
    @OptionGroup var saved: EncodingOption
    @OptionGroup(title: "Batch") var batch: BatchOptions

    func run() async throws {
        var output = self.output
        if self.json { output.format = .json }
        let runs = RunClient(addresses: try self.addresses(), owner: self.call.owner)
        if let path = self.batch.each { return try await self.run(each: path, runs, output: output) }
        guard self.saved.name == nil || self.text == "-" || !self.files.isEmpty else {
            throw ValidationError("--encoding needs --each, --file or the input -")
        }
        var input = try self.checkedInput()
        let contract = try await runs.contract(of: self.call.agent)
        if self.input == nil { input = try input?.string.map(contract.input) ?? self.missingInput(for: contract) }
        if self.input == nil, let text = input?.string { contract.warnOfJSON(in: text) }
        let body = try self.call.body(
            input ?? .null, session: self.call.session, files: self.files, saved: self.saved, delay: self.delay)
        try await self.call.warnOfChannel(through: runs)
        let (started, json) = try await runs.start(self.call.agent, body: body, key: self.idempotencyKey)
        guard !self.detach else { return try output.show(json) { printLine(printable(started.id)) } }
        if let wait = started.waitingFor, self.delay != nil || wait == RunView.pauseText {
            warn(raw: printable("[the run waits for \(wait)]"))
        }
        if !started.status.isFinal { contract.warnOfPause() }
        if contract.workers == 0 { warn(raw: printable("[no worker serves \(contract.name); the run waits for one]")) }
        let isTyped = isatty(STDIN_FILENO) == 1 && output.isText
        let prompt = MessagePrompt(keepsHistory: false)
        let ended = try await runs.converse(in: started.id, streams: contract.printsChunks, prints: output.isText) {
            isTyped ? prompt.answer() : nil
        }
        let ignored = output.isText ? await runs.ignoredFiles(of: ended) : []
        try output.show(ended) { ended.printFindings(onlyCounting: ignored) }
        try await runs.requireSuccess(of: ended)
    }

    private func run(each path: String, _ runs: RunClient, output: OutputOptions) async throws {
        guard self.text ?? self.input ?? self.files.first ?? self.call.session == nil, self.call.onBusy == nil else {
            throw ValidationError("--each takes no other input, no --file and no --session")
        }
        let call = try self.call.body(.null, session: nil, delay: self.delay)
        let run = try await self.batch.start(
            path, of: self.call.agent, call: call, key: self.idempotencyKey, encoding: self.saved.encoding, runs)
        let watch = "'meshnode runs watch \(run.id) --output \(self.batch.results.path ?? "FILE")'"
        guard !self.detach else {
            warn(raw: printable("[\(watch) writes the results]"))
            return try output.show(run) { printLine(printable(run.id)) }
        }
        warn(raw: printable("[Ctrl-C cancels the batch. It outlasts this terminal; \(watch) follows it again]"))
        try await runs.cancelingOnInterrupt(run.id) {
            try await self.batch.results.follow(run.id, runs, output: output)
        }
    }

    /// A function may take no input.
    private func missingInput(for contract: AgentContract) throws -> JSONValue {
        guard contract.kind == WorkerRegistry.kind else { throw self.inputFailure }
        return .null
    }

    private var inputFailure: CommandFailure {
        CommandFailure(
            "give the input either as text or with --input",
            hint: "for example: meshnode run \(self.call.agent) \"Hello\"", status: .usage)
    }

    private func checkedInput() throws -> JSONValue? {
        switch (self.text, self.input) {
        case ("-", nil): return .string(try readText("-", limit: AgentLimits.valueBytesMax, saved: self.saved))
        case (let text?, nil): return .string(text)
        case (nil, let json?):
            guard let value = try? JSON.decode(JSONValue.self, from: json.utf8) else {
                throw CommandFailure(
                    "--input is not JSON", hint: "give plain text as an argument instead", status: .usage)
            }
            return value
        case (nil, nil): return nil
        default: throw self.inputFailure
        }
    }
}

struct ChatCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "chat", abstract: "Hold a conversation with an agent.",
        discussion: """
            Each line of standard input is one message. Ctrl-C cancels the answer in progress, and Ctrl-D ends the \
            chat. When the agent asks a question, the next line is the answer. Without --session the chat begins a new \
            session.

            At a terminal you edit the line with the arrow keys and Emacs keys. Pasted text stays one message, and \
            Alt-Enter begins a new line in it. Ctrl-C discards the line, or exits if it is empty. Up and Ctrl-R recall \
            earlier messages, which are kept in $XDG_STATE_HOME/meshnode/chat-history (by default below ~/.local/state).

            A line that you type during an answer steers it: the agent reads the line before its next model call, or \
            else answers it afterwards. With --on-busy queue, the line always waits for the end of the answer.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var call: AgentOptions
    @Flag(help: "Neither read nor write the file of earlier messages.") var noHistory = false

    func run() async throws {
        let runs = RunClient(addresses: try self.addresses(), owner: self.call.owner)
        let session = self.call.session ?? "chat-" + UUID().uuidString.prefix(8).lowercased()
        let contract = try await runs.contract(of: self.call.agent)
        let isTyped = isatty(STDIN_FILENO) == 1
        warn(
            raw: printable("[session \(session)" + (isTyped ? "; Ctrl-D ends the chat, --session continues it]" : "]")))
        contract.warnOfPause()
        try await self.call.warnOfChannel(through: runs)
        let prompt = MessagePrompt(keepsHistory: !self.noHistory)
        let steering = self.steering(session, of: contract, runs, prompt)
        var hasFailed = false
        var waiting = self.call.session == nil ? nil : try await runs.waitingRun(of: self.call.agent, session: session)
        while true {
            if waiting == nil {
                guard let line = prompt.message() else { break }
                let body = try self.call.body(contract.input(from: line), session: session)
                waiting = try await runs.start(self.call.agent, body: body, key: nil).run.id
            }
            guard let id = waiting.take() else { break }
            let streams = contract.kind != WorkerRegistry.kind || contract.streaming
            let prints = self.output.isText
            let ended = try await runs.converse(in: id, streams: streams, prints: prints, steering: steering) {
                prompt.answer()
            }
            let ignored = prints ? await runs.ignoredFiles(of: ended) : []
            try self.output.showNext(JSON.encode(ended)) { ended.printFindings(onlyCounting: ignored) }
            guard ended.status != .inputRequired else { break }
            if let failure = ended.failure { hasFailed = Meshnode.report(failure) != .success }
            while waiting == nil, let next = steering?.runs.popFirst() {
                // A message that the turn has taken has no answer of its own, unless a guardrail has blocked it.
                let run = try await runs.run(next)
                if run.joined != id || run.status == .failed && ended.status != .failed { waiting = next }
            }
        }
        if isTyped, Terminal.isInteractive { printLine("") }
        if hasFailed, !isTyped { throw ExitCode(ExitStatus.failed.rawValue) }
    }

    private func steering(_ session: String, of contract: AgentContract, _ runs: RunClient, _ prompt: MessagePrompt)
        -> Steering?
    {
        guard self.call.onBusy ?? .steer == .steer else { return nil }
        var call = self.call
        call.onBusy = .steer
        // The running turn has named it.
        call.base = nil
        return Steering(prompt: prompt) { [call] line in
            try await runs.start(call.agent, body: call.body(contract.input(from: line), session: session), key: nil)
                .run.id
        }
    }
}

struct AgentsCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "agents", abstract: "List the agents, or describe one with its schemas.")

    struct List: Decodable, Sendable { var agents: [AgentContract] }

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of an agent.", completion: .agents) var name: String?
    @Option(help: ArgumentHelp("Only the agents of this namespace.", valueName: "NAME")) var namespace: String?
    @Option(help: ArgumentHelp("Only the agents with this label; may be given several times.", valueName: "K=V"))
    var label: [String] = []

    func run() async throws {
        try await self.withNode { node in
            if let name = self.name {
                let bytes = try await node.request("GET", "/v1/agents/\(percentEncoded(name))").body
                return try self.output.show(bytes) {
                    printRaw(Array(printableText(try YAMLText.converting(bytes)).utf8))
                }
            }
            let labels = self.label.isEmpty ? nil : self.label.joined(separator: ",")
            let (list, bytes) = try await node.decoded(
                List.self, "/v1/agents" + query(["namespace": self.namespace, "label": labels]))
            try self.output.show(bytes) {
                var table = Table([.left("NAME"), .flexible("TOOLS", min: 12), .flexible("DESCRIPTION", min: 20)])
                for agent in list.agents {
                    let description = agent.description.split(whereSeparator: \.isNewline).joined(separator: " ")
                    table.add([agent.name, Human.text(agent.tools.joined(separator: ",")), Human.text(description)])
                }
                printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
            }
        }
    }
}

extension RunView {
    fileprivate func printFindings(onlyCounting ignored: Set<String>) {
        var parts: [String] = []
        if case let names = self.writtenFiles.filter({ !ignored.contains($0) }), !names.isEmpty {
            let more = names.count > 20 ? " and \(names.count - 20) more" : ""
            parts.append(names.prefix(20).joined(separator: ", ") + more)
        }
        if !ignored.isEmpty { parts.append("\(counted(ignored.count, "file")) that git ignores") }
        if !parts.isEmpty {
            warn(raw: printable("[run \(self.id.prefix(12)) wrote: \(parts.joined(separator: "; "))]"))
        }
        guard let sources = self.sources else { return }
        warn(raw: printable("[sources: \(sources.map(\.source).joined(separator: ", "))]"))
    }
}

extension AgentContract {
    fileprivate func warnOfPause() {
        guard self.paused == true else { return }
        warn(raw: printable("[the queue is paused; 'meshnode queue resume \(self.name)' lets its runs begin]"))
    }

    /// A model may wrap structured output in prose, or need several tries; then only the checked value is printed.
    fileprivate var printsChunks: Bool {
        self.kind == WorkerRegistry.kind ? self.streaming : self.outputSchema == ["type": "string"]
    }

    /// Text is read as JSON for an agent that takes another type than a string.
    fileprivate func input(from text: String) -> JSONValue {
        let takesOther = self.inputSchema["type"]?.string.map { $0 != "string" } ?? false
        return (takesOther ? try? JSON.decode(JSONValue.self, from: text.utf8) : nil) ?? .string(text)
    }

    /// A model reads JSON in a text, but a flow or a function that declares no input finds no members in it.
    fileprivate func warnOfJSON(in text: String) {
        guard self.kind != AgentDefinitions.kind, self.inputSchema["type"] != "string",
            let json = try? JSON.decode(JSONValue.self, from: text.utf8), json.object != nil || json.array != nil
        else { return }
        warn(raw: printable("[\(self.name) gets this input as a text; to give it as JSON, use --input]"))
    }
}

/// The query of a URL with the parameters that have a value, or nothing if none has.
func query(_ parameters: KeyValuePairs<String, String?>) -> String {
    let pairs = parameters.compactMap { name, value in value.map { "\(name)=\(percentEncoded($0))" } }
    return pairs.isEmpty ? "" : "?" + pairs.joined(separator: "&")
}
