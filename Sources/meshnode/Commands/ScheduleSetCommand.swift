internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshEngine
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshServices
internal import MeshSupport

struct ScheduleSetCommand: ScheduleClient {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Create a schedule, or replace the one with the same name.",
        discussion: "Give the data directory with --data-dir here, because --data is the body.")

    private static let overlaps = ["skip", "queue", "allow", "replace"]

    @OptionGroup var client: ClientOptions
    @Argument(help: "The schedule's name, such as nightly-report.") var name: String
    @Option(
        help: ArgumentHelp(
            "The agent or flow to run, or the path that messages go to. An actor of the same name comes first.",
            valueName: "AGENT|PATH"), completion: .agents)
    var to: String
    @Option(
        help: ArgumentHelp(
            "Minute, hour, day of the month, month and day of the week, such as '0 9 * * MON-FRI'.",
            valueName: "FIELDS"))
    var cron: String?
    @Option(help: ArgumentHelp("Repeat at this interval, from 1s to a year.", valueName: "DURATION")) var every: String?
    @Option(help: ArgumentHelp("Only once, after this delay.", valueName: "DURATION")) var after: String?
    @Option(
        help: ArgumentHelp("The zone of --cron and of shown times, such as Europe/Berlin; else UTC.", valueName: "ZONE")
    )
    var timezone: String?
    @Option(
        name: .customLong("data"),
        help: ArgumentHelp(
            #"The body of each message, or for an agent {"input": ...}. Default 'null'."#, valueName: "JSON"))
    var bodies: [String] = []
    @Option(
        help: ArgumentHelp(
            "While the previous run is open: skip (the default), queue, allow or replace.", valueName: "POLICY"),
        completion: .list(Self.overlaps))
    var overlap: String?
    @Option(
        help: ArgumentHelp(
            "After an outage, make up for each due time within this window, and drop older ones.",
            valueName: "DURATION"))
    var catchUp: String?
    @Option(help: ArgumentHelp("Expire a message if its turn has not started within this time.", valueName: "DURATION"))
    var ttl: String?

    private var data: String { self.bodies.last ?? "null" }

    func validate() throws {
        guard [self.cron, self.every, self.after].compactMap({ $0 }).count == 1 else {
            throw ValidationError("give one of --cron, --every and --after")
        }
        guard isJSON(Array(self.data.utf8)) else { throw ValidationError("--data must be JSON, such as '{\"add\":1}'") }
        if let cron = self.cron {
            do { _ = try Cron(parsing: cron) } catch { throw ValidationError("--cron '\(printable(cron))': \(error)") }
        }
        guard self.overlap.map(Self.overlaps.contains) ?? true else {
            throw ValidationError("--overlap must be skip, queue, allow or replace")
        }
    }

    func run() async throws {
        try self.checkBodies(self.bodies)
        _ = try self.path(of: self.name)
        let timing = try self.timing()
        let isAgent = try await self.targetsAgent()
        let members = try (isAgent ? self.runMembers() : self.messageMembers()) + timing
        let plan = "{" + members.map { "\"\($0.key)\":\($0.json)" }.joined(separator: ",") + "}"
        if isAgent || self.timezone != nil || self.catchUp != nil {
            try await self.change(self.name, method: "PUT", body: Array(plan.utf8))
        } else {
            // Nodes of every version take this.
            let (view, bytes) = try await self.ask(self.name, Array("{\"set\":\(plan)}".utf8))
            try self.output.show(bytes) { view.print(self.name) }
        }
        // What is sent to a path may be defined later; more often it is mistyped.
        guard !isAgent, (try? await self.hasActor()) == false else { return }
        let hint = self.mayBeAgent ? "; to run an agent of that name, add it first and set the schedule again" : ""
        warn("no definition matches \(printable(self.to)): messages wait until one does\(hint)")
    }

    private var mayBeAgent: Bool { ActorDefinition.isDottedName(self.to) }

    private func withAnyNode<Result>(_ body: (NodeAPI) async throws -> Result) async throws -> Result {
        try await RunClient(addresses: self.addresses()).ask(body)
    }

    private func hasActor() async throws -> Bool {
        let path = try ActorPath(self.to)
        return try await self.withAnyNode { node in
            try await !node.decoded(ExplainView.self, "/v1/explain\(path)").value.definition.isEmpty
        }
    }

    private func targetsAgent() async throws -> Bool {
        guard self.mayBeAgent else { return false }
        let definitions = try await self.withAnyNode { try await DefinitionCatalog(at: $0).definitions }
        let path = try ActorPath(self.to)
        let isActor = definitions.contains {
            $0.kind == ActorDefinition.actorKind && (try? PathPattern($0.path))?.matches(path) == true
        }
        // With --overlap the name can only mean an agent, and the node reports a missing one.
        return !isActor && (self.overlap != nil || definitions.contains { $0.key == AgentCatalog.key(of: self.to) })
    }

    private typealias Member = (key: String, json: String)

    private func runMembers() throws -> [Member] {
        guard self.ttl == nil else {
            throw CommandFailure(
                "--ttl is for messages, and \(self.to) is an agent", hint: "--catch-up limits how late a run may start",
                status: .usage)
        }
        let data = try JSON.decode(JSONValue.self, from: self.data.utf8)
        guard let fields = data == .null ? [:] : data.object, fields.keys.allSatisfy(ScheduledRun.fields.contains)
        else {
            throw CommandFailure(
                #"\#(self.to) is an agent, so --data must be an object such as '{"input": "Hello"}'"#,
                hint: "its fields are \(ScheduledRun.fields.joined(separator: ", "))", status: .usage)
        }
        return Self.text("agent", self.to) + fields.map { ($0.key, $0.value.json) } + Self.text("overlap", self.overlap)
    }

    private func messageMembers() throws -> [Member] {
        guard self.overlap == nil else {
            throw CommandFailure(
                "--overlap is for agents and flows, and \(printable(self.to)) is an actor's path",
                hint: "an actor takes its messages one at a time", status: .usage)
        }
        let life = try self.ttl.map { try Self.milliseconds($0, "--ttl") }
        return Self.text("to", self.to) + [("body", self.data)] + (life.map { [("expires_ms", String($0))] } ?? [])
    }

    private func timing() throws -> [Member] {
        var members = Self.text("cron", self.cron) + Self.text("timezone", self.timezone)
        for case (let key, let flag, let text?) in [
            ("every_ms", "--every", self.every), ("catch_up_ms", "--catch-up", self.catchUp),
        ] {
            let interval = try Self.milliseconds(text, flag)
            guard Schedule.intervals.contains(interval) else {
                throw CommandFailure("\(flag) must be from 1s to a year, not \(printable(text))", status: .usage)
            }
            members.append((key, String(interval)))
        }
        if let after = self.after { members.append(("after_ms", String(try Self.milliseconds(after, "--after")))) }
        return members
    }

    private static func text(_ key: String, _ text: String?) -> [Member] {
        text.map { [(key, JSONValue.string($0).json)] } ?? []
    }

    private static func milliseconds(_ text: String, _ flag: String) throws -> UInt64 {
        UInt64(clamping: try Duration(text, of: flag).nanoseconds / 1_000_000)
    }
}
