internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshSupport

struct ScheduleCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "schedule", abstract: "Send a message once at a later time, or repeatedly.",
        discussion: """
            A schedule is an actor at /meshnode/schedule/NAME, so it survives the same node failures as a message. If \
            occurrences were missed, one message is sent for all of them.
            """,
        subcommands: [
            ScheduleSetCommand.self, ScheduleListCommand.self, ScheduleShowCommand.self, ScheduleCancelCommand.self,
        ])
}

/// Asks the actor of one schedule.
private protocol ScheduleClient: ClientCommand {}

extension ScheduleClient {
    func ask(_ name: String, _ command: [UInt8]) async throws -> (view: ScheduleView, bytes: [UInt8]) {
        guard !name.isEmpty, let path = try? ActorPath("/meshnode/schedule/\(name)"), path.segments.count == 3 else {
            throw CommandFailure(
                "'\(printable(name))' is not a valid schedule name",
                hint: "a name looks like nightly-report; percent-encode other characters, such as %20", status: .usage)
        }
        let courier = MessageCourier(
            addresses: try self.addresses(), method: "POST",
            headers: [("Content-Type", "application/json"), ("Idempotency-Key", MessageCourier.newKey())],
            body: command, timeout: .seconds(30), expires: true, isRepeatable: true)
        let bytes = try await courier.deliver("/v1/call\(path)").body
        return (try JSONDecoder().decode(ScheduleView.self, from: Data(bytes)), bytes)
    }
}

/// What the actor of a schedule answers.
struct ScheduleView: Decodable {
    struct Plan: Decodable {
        var to: String
        var cron: String?
        // Names in the JSON.
        // swift-format-ignore: AlwaysUseLowerCamelCase
        var every_ms: UInt64?

        var rhythm: String {
            self.cron ?? self.every_ms.map { "every \(Human.duration(seconds: Double($0) / 1000))" } ?? "once"
        }
    }

    var schedule: Plan?
    // swift-format-ignore: AlwaysUseLowerCamelCase
    var next_ms: UInt64?
    var sent: UInt64?
    // swift-format-ignore: AlwaysUseLowerCamelCase
    var given_up: UInt64?

    func print(_ name: String) {
        guard let plan = self.schedule else { return printLine("\(printable(name)) is not set") }
        printLine("sends to  \(printable(plan.to))")
        printLine("when      \(printable(plan.rhythm))")
        printLine("next      \(wallTime(self.next_ms ?? 0))")
        printLine("sent      \(self.sent ?? 0)")
        printLine("given up  \(self.given_up ?? 0)")
    }
}

struct ScheduleSetCommand: ScheduleClient {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Create a schedule, or replace the one with the same name.",
        discussion: "Give the data directory with --data-dir here, because --data is the body.")

    @OptionGroup var client: ClientOptions
    @Argument(help: "The schedule's name, such as nightly-report.") var name: String
    @Option(help: ArgumentHelp("The path that the messages go to.", valueName: "PATH")) var to: String
    @Option(
        help: ArgumentHelp(
            "Minute, hour, day of the month, month and day of the week in UTC, such as '0 9 * * MON-FRI'.",
            valueName: "FIELDS"))
    var cron: String?
    @Option(help: ArgumentHelp("Repeat at this interval, from 1s to a year.", valueName: "DURATION")) var every: String?
    @Option(help: ArgumentHelp("Send once, after this delay.", valueName: "DURATION")) var after: String?
    @Option(help: ArgumentHelp("The body of each message.", valueName: "JSON")) var data = "null"
    @Option(help: ArgumentHelp("Expire a message if its turn has not started within this time.", valueName: "DURATION"))
    var ttl: String?

    func validate() throws {
        guard [self.cron, self.every, self.after].compactMap({ $0 }).count == 1 else {
            throw ValidationError("give one of --cron, --every and --after")
        }
        guard isJSON(Array(self.data.utf8)) else { throw ValidationError("--data must be JSON, such as '{\"add\":1}'") }
        if let cron = self.cron {
            do { _ = try Cron(parsing: cron) } catch { throw ValidationError("--cron '\(printable(cron))': \(error)") }
        }
    }

    func run() async throws {
        let (view, bytes) = try await self.ask(self.name, try self.command())
        try self.output.show(bytes) { view.print(self.name) }
        await self.warnOfNobody(at: view.schedule?.to ?? self.to)
    }

    /// What is sent to a path may be defined later; more often it is mistyped.
    private func warnOfNobody(at path: String) async {
        let place = try? await self.withNode { node in
            try await node.decoded(ExplainView.self, "/v1/explain/\(path.dropFirst())").value
        }
        guard let place, place.definition.isEmpty else { return }
        warn("no definition matches \(printable(path)): messages wait until one does")
    }

    private func command() throws -> [UInt8] {
        func quoted(_ text: String) throws -> String { String(decoding: try JSONEncoder().encode(text), as: UTF8.self) }
        func milliseconds(_ text: String, _ flag: String) throws -> String {
            String(try MessageOptions.duration(text, of: flag).nanoseconds / 1_000_000)
        }
        var members = ["\"to\":\(try quoted(self.to))", "\"body\":\(self.data)"]
        if let cron = self.cron { members.append("\"cron\":\(try quoted(cron))") }
        if let every = self.every {
            let interval = try milliseconds(every, "--every")
            guard UInt64(interval).map(Schedule.intervals.contains) ?? false else {
                throw CommandFailure("--every must be from 1s to a year, not \(printable(every))", status: .usage)
            }
            members.append("\"every_ms\":\(interval)")
        }
        if let after = self.after { members.append("\"after_ms\":\(try milliseconds(after, "--after"))") }
        if let ttl = self.ttl { members.append("\"expires_ms\":\(try milliseconds(ttl, "--ttl"))") }
        return Array("{\"set\":{\(members.joined(separator: ","))}}".utf8)
    }
}

struct ScheduleListCommand: FolderCommand, ScheduleClient {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "List the schedules that are set.")

    private static let prefix = "/meshnode/schedule/"
    /// Each is asked.
    private static let countMax = 1_000

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions

    func run() async throws {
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
            var table = Table([
                .flexible("NAME", min: 8), .flexible("TO", min: 12), .flexible("WHEN", min: 8), .left("NEXT"),
                .right("SENT"), .right("GIVEN UP"),
            ])
            for (name, view, _) in views {
                table.add([
                    name, view.schedule?.to ?? "", view.schedule?.rhythm ?? "", wallTime(view.next_ms ?? 0),
                    String(view.sent ?? 0), String(view.given_up ?? 0),
                ])
            }
            printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
        }
        if names.count > Self.countMax { warn("only the first \(Self.countMax) are listed") }
        if !actors.missing.isEmpty {
            warn(
                "no answer in time from \(printable(actors.missing.joined(separator: ", "))): what they lead is missing"
            )
        }
        warn(ofLeaderless: actors.leaderless)
    }
}

struct ScheduleShowCommand: FolderCommand, ScheduleClient {
    static let configuration = CommandConfiguration(commandName: "show", abstract: "Show a schedule.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Argument(help: "Its name.") var name: String

    func run() async throws {
        let (view, bytes) = try await self.ask(self.name, Array("{\"read\":true}".utf8))
        try self.output.show(bytes) { view.print(self.name) }
        if view.schedule == nil { throw ExitCode(ExitStatus.notFound.rawValue) }
    }
}

struct ScheduleCancelCommand: FolderCommand, ScheduleClient {
    static let configuration = CommandConfiguration(
        commandName: "cancel", abstract: "Cancel a schedule; messages that it already sent are not affected.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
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
