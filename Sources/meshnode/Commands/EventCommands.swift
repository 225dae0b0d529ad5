internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshSupport

struct EventCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "event", abstract: "Watch the mesh's events, or broadcast a small event to all members.",
        subcommands: [EventSendCommand.self, EventListCommand.self, EventFollowCommand.self],
        defaultSubcommand: EventFollowCommand.self, aliases: ["events"])
}

struct EventSendCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "send", abstract: "Send a named event of up to 512 bytes to every member, once.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The event's name, up to 64 bytes.") var name: String
    @Argument(help: "Text; - reads standard input, which may be any bytes.") var payload = ""

    private struct Body: Encodable {
        var name: String
        var payload: String?
        // The name in the JSON.
        // swift-format-ignore: AlwaysUseLowerCamelCase
        var payload_base64: String?
    }

    func run() async throws {
        let payload = self.payload == "-" ? try readInput("-", limit: 64 << 10) : Array(self.payload.utf8)
        var body = Body(name: self.name, payload: String(validating: payload, as: UTF8.self))
        if body.payload == nil { body.payload_base64 = Data(payload).base64EncodedString() }
        let bytes = Array(try JSONEncoder().encode(body))
        try await self.withNode { node in
            let answer = try await node.request(
                "POST", "/v1/events", headers: [("Content-Type", "application/json")], body: bytes)
            try self.output.show(answer.body) {}
        }
    }
}

/// Which events; for `list` and `follow`.
struct EventOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Any of membership, definitions, user, logs; default the first three.", valueName: "TYPE[,TYPE]"))
    var type: String?
    @Option(help: ArgumentHelp("Only events after this id, such as 7-1042.", valueName: "ID"))
    var after: String?

    /// The parameters of the query.
    var parameters: [String] {
        let types = self.type ?? EventKind.allCases.filter { $0 != .logs }.map(\.rawValue).joined(separator: ",")
        return ["type=\(percentEncoded(types))"] + (self.after.map { ["after=\(percentEncoded($0))"] } ?? [])
    }
}

struct EventListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "Print the node's most recent events.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var events: EventOptions
    @Option(help: ArgumentHelp("Maximum number of events.", valueName: "N")) var lines = 100

    private struct List: Decodable {
        var events: [EventRecord]
        var gap: GapRecord?
    }

    func run() async throws {
        let parameters = self.events.parameters + ["limit=\(self.lines)"]
        try await self.withNode { node in
            let (list, answer) = try await node.decoded(
                List.self, "/v1/events?\(parameters.joined(separator: "&"))")
            try self.output.show(answer) {
                if let gap = list.gap { warn(gap.text) }
                for event in list.events { printLine(event.text) }
            }
        }
    }
}

struct EventFollowCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "follow", abstract: "Print events as they arrive, one per line, until interrupted.",
        discussion: """
            If the connection is lost, the command reconnects every second and resumes after the last printed event. \
            No event is printed twice. Missed events are reported on standard error.
            """, aliases: ["watch"])

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var events: EventOptions

    func run() async throws {
        try await self.withNode { node in
            var last = ""
            var wasConnected = false
            while true {
                do {
                    let path = "/v1/events?\(self.events.parameters.joined(separator: "&"))"
                    try await node.follow(
                        path, after: last, onConnect: { wasConnected = true }, onPosition: { last = $0 }, self.show)
                    warn("the node ended the stream; reconnecting every second")
                } catch let failure as CommandFailure where failure.isAbsence && wasConnected {
                    warn("\(failure.message); reconnecting every second")
                }
                try await self.reconnect(to: node)
            }
        }
    }

    /// Until the node answers again.
    private func reconnect(to node: NodeAPI) async throws {
        while true {
            try await Task.sleep(for: .seconds(1))
            do {
                _ = try await node.request("GET", "/healthz")
                return
            } catch let failure as CommandFailure where failure.isAbsence {
                continue
            }
        }
    }

    private func show(_ event: EventParser.Event) throws {
        if event.kind == "gap" {
            let gap = try JSONDecoder().decode(GapRecord.self, from: Data(event.data))
            // For programs too: a gap is not an event.
            return warn(gap.text)
        }
        try self.output.showNext(event.data) {
            printLine(try JSONDecoder().decode(EventRecord.self, from: Data(event.data)).text)
        }
    }
}
