internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshSupport

struct ScheduleCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "schedule", abstract: "Start a run or send a message once at a later time, or repeatedly.",
        discussion: """
            A schedule is an actor at /meshnode/schedule/NAME, so it survives the same node failures as a message. If \
            due times before the last minute were missed, at most one run or message stands for all of them, unless \
            --catch-up is given.
            """,
        subcommands: [
            ScheduleSetCommand.self, ScheduleListCommand.self, ScheduleShowCommand.self, ScheduleCancelCommand.self,
            SchedulePauseCommand.self, ScheduleResumeCommand.self, ScheduleRunCommand.self,
        ])
}

/// Asks the actor of one schedule.
protocol ScheduleClient: ClientCommand {}

extension ScheduleClient {
    func path(of name: String) throws -> ActorPath {
        guard !name.isEmpty, let path = try? ActorPath("/meshnode/schedule/\(name)"), path.segments.count == 3 else {
            throw CommandFailure(
                "'\(printable(name))' is not a valid schedule name",
                hint: "a name looks like nightly-report; percent-encode other characters, such as %20", status: .usage)
        }
        return path
    }

    /// Sends a request to the schedule's route, and shows the schedule.
    func change(_ name: String, _ suffix: String = "", method: String = "POST", body: [UInt8] = []) async throws {
        let route = "/v1/schedules/\(try self.path(of: name).segments[2])\(suffix)"
        let headers = [("Content-Type", "application/json"), ("Idempotency-Key", MessageCourier.newKey())]
        let (view, bytes) = try await RunClient(addresses: self.addresses()).ask { node in
            try await node.decoded(
                ScheduleView.self, route, method: method, headers: headers, body: body, timeout: .seconds(40))
        }
        try self.output.show(bytes) { view.print(name) }
    }

    func ask(_ name: String, _ command: [UInt8]) async throws -> (view: ScheduleView, bytes: [UInt8]) {
        let path = try self.path(of: name)
        let courier = MessageCourier(
            addresses: try self.addresses(), method: "POST",
            headers: [("Content-Type", "application/json"), ("Idempotency-Key", MessageCourier.newKey())],
            body: command, timeout: .seconds(30), expires: true, isRepeatable: true)
        let bytes = try await courier.deliver("/v1/call\(path)").body
        return (try JSON.decode(ScheduleView.self, from: bytes), bytes)
    }
}

struct ScheduleListCommand: DataDirectoryCommand, ScheduleClient {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "List the schedules that are set.")

    private static let prefix = "/meshnode/schedule/"
    /// Each is asked.
    private static let countMax = 1_000

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        let caller = try? await self.withNode { try await $0.decoded(JSONValue.self, "/v1/whoami").value }
        if caller?["namespace"] != nil { return try await self.listOfNamespace() }
        let actors = try await self.withNode { node in
            try await node.decoded(ActorsView.self, "/v1/actors?prefix=\(percentEncoded(Self.prefix))").value
        }
        let names = actors.actors.map { String($0.path.dropFirst(Self.prefix.count)) }
        var views: [(name: String, view: ScheduleView, bytes: [UInt8])] = []
        for name in names.prefix(Self.countMax) {
            let (view, bytes) = try await self.ask(name, Array("{\"read\":true}".utf8))
            if view.schedule != nil { views.append((name, view, bytes)) }
        }
        let members = views.map { "\"\($0.name)\":\(String(decoding: $0.bytes, as: UTF8.self))" }
        // Named with its type, or the bytes would be shown as a list of numbers.
        let json: [UInt8] = Array("{\(members.joined(separator: ","))}".utf8)
        try self.output.show(json) {
            ScheduleView.printTable(views.map { ($0.name, $0.view) })
        }
        if names.count > Self.countMax { warn("only the first \(Self.countMax) are listed") }
        warn(ofSilent: actors.missing, "what they lead is missing")
        try requireWholeList(leaderless: actors.leaderless)
    }

    /// A caller with a namespace may not ask the schedules' actors.
    private func listOfNamespace() async throws {
        let list = try await self.withNode { try await $0.decoded([String: [JSONValue]].self, "/v1/schedules").value }
        let named = (list["schedules"] ?? []).map { ($0["name"]?.text ?? "", $0) }
        let views = try named.map { ($0, try JSON.decode(ScheduleView.self, from: JSON.encode($1))) }
        let json: [UInt8] = JSON.encode(Dictionary(named) { $1 })
        try self.output.show(json) { ScheduleView.printTable(views) }
    }
}

struct ScheduleShowCommand: DataDirectoryCommand, ScheduleClient {
    static let configuration = CommandConfiguration(commandName: "show", abstract: "Show a schedule.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Its name.") var name: String

    func run() async throws {
        let (view, bytes) = try await self.ask(self.name, Array("{\"read\":true}".utf8))
        try self.output.show(bytes) { view.print(self.name) }
        if view.schedule == nil { throw ExitCode(ExitStatus.notFound.rawValue) }
    }
}

struct ScheduleCancelCommand: DataDirectoryCommand, ScheduleClient {
    static let configuration = CommandConfiguration(
        commandName: "cancel", abstract: "Cancel a schedule; runs and messages that it has started or sent go on.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Its name.") var name: String

    func run() async throws {
        guard try await self.ask(self.name, Array("{\"read\":true}".utf8)).0.schedule != nil else {
            throw CommandFailure(
                "no schedule is called '\(printable(self.name))'",
                hint: "'meshnode schedule list' lists the schedules",
                status: .notFound)
        }
        let (_, bytes) = try await self.ask(self.name, Array("{\"cancel\":true}".utf8))
        try self.output.show(bytes) { printLine("\(printable(self.name)) is cancelled") }
    }
}

struct SchedulePauseCommand: DataDirectoryCommand, ScheduleClient {
    static let configuration = CommandConfiguration(
        commandName: "pause", abstract: "Pause a schedule; its open runs go on.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Its name.") var name: String

    func run() async throws { try await self.change(self.name, "/pause") }
}

struct ScheduleResumeCommand: DataDirectoryCommand, ScheduleClient {
    static let configuration = CommandConfiguration(
        commandName: "resume", abstract: "Resume a paused schedule at its next due time.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Its name.") var name: String

    func run() async throws { try await self.change(self.name, "/resume") }
}

struct ScheduleRunCommand: DataDirectoryCommand, ScheduleClient {
    static let configuration = CommandConfiguration(
        commandName: "run", abstract: "Start a schedule's run or send its message now, also if it is paused.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Its name.") var name: String

    func run() async throws { try await self.change(self.name, "/run") }
}
