internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshSupport
internal import NIOHTTP1

struct StateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "state", abstract: "Read, watch, change or delete the state, timers and mailbox of actors.",
        subcommands: [
            StateShowCommand.self, StateRowsCommand.self, StateWatchCommand.self, StateSetCommand.self,
            StateExportCommand.self, StateImportCommand.self,
            StateDeleteCommand.self, StateRestoreCommand.self,
        ],
        defaultSubcommand: StateShowCommand.self)
}

struct StateShowCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "show", abstract: "Print an actor's state, its timers, and the start of its mailbox and tables.")

    private static let rowsShown = 5

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The actor's path.") var path: String

    func run() async throws {
        let path = try ActorPath(argument: self.path).description
        try await self.withNode { node in
            let page = try await node.records(of: path, after: nil)
            let records = page.records.prefix { !Self.isRow($0) }
            var tables: [String] = []
            if self.output.isText, records.count < page.records.count || page.next != nil {
                // A node of 0.7.0 has no such route.
                do { tables = try await self.tables(of: path, at: node) } catch let failure as CommandFailure
                    where failure.code == .notFound
                {}
            }
            try self.output.show(page.json) {
                if page.records.isEmpty { printLine("\(path) has no state, timers or messages") }
                for line in records.map(self.line) + tables { printLine(printable(line)) }
                if page.next != nil, records.count == page.records.count {
                    warn(raw: "There may be more; 'meshnode state export \(path)' prints everything")
                }
            }
        }
    }

    private static func isRow(_ record: [UInt8]) -> Bool { jsonMembers(of: record)?["table"] != nil }

    private func tables(of path: String, at node: NodeAPI) async throws -> [String] {
        var lines: [String] = []
        for table in try await node.tables(of: path) {
            let page = try await node.rows(of: path, table: table, after: nil, limit: Self.rowsShown)
            lines += page.records.map { "row      \(table)  " + StateRowsCommand.text(of: $0, valueBytesMax: 200) }
            if page.next != nil { lines.append("         'meshnode state rows \(path) \(table)' prints more") }
        }
        return lines
    }

    private func line(of record: [UInt8]) -> String {
        let members = (jsonMembers(of: record) ?? [:]).mapValues { String(decoding: record[$0], as: UTF8.self) }
        func text(_ name: String) -> String? {
            members[name].map { (try? JSON.decode(String.self, from: $0.utf8)) ?? $0 }
        }
        let type = text("type") ?? ""
        let parts: [String?] = [
            text("key").flatMap { $0 == "state" ? nil : $0 }, text("name"), text("id"), text("kind"),
            text("due_ms").flatMap { UInt64($0) }.map { "due \(wallTime($0))" },
            text("every_ms").map { "every \($0)ms" },
            text("cron").map { "cron '\($0)'" }, members["value"], members["body"].map { clipped($0, toBytes: 200) },
            (text("value_base64") ?? text("body_base64")).map { "base64 " + clipped($0, toBytes: 200) },
        ]
        return type + String(repeating: " ", count: max(1, 9 - type.count))
            + parts.compactMap(\.self).joined(separator: "  ")
    }
}

struct StateWatchCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Print an actor's version and state after each turn, until interrupted.",
        discussion: "Turns in quick succession print one line. If the connection is lost, the command reconnects.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The actor's path.") var path: String

    private struct Change: Decodable {
        var version: UInt64
        var state: RawJSON
        var unmigrated: Bool?
    }

    func run() async throws {
        let path = try ActorPath(argument: self.path)
        try await self.withNode { node in
            var last: [UInt8]?
            while true {
                do {
                    try await node.follow("/v1/watch\(path)") { event in
                        guard event.kind == "state", event.data != last else { return }
                        last = event.data
                        try self.output.showNext(event.data) {
                            let change = try node.decode(Change.self, from: event.data)
                            let state = String(decoding: change.state.bytes, as: UTF8.self)
                            let note = change.unmigrated == true ? "  (not migrated yet)" : ""
                            printLine(printable("\(change.version)  \(state)\(note)"))
                        }
                    }
                } catch let failure as CommandFailure
                    where last != nil && (failure.isAbsence || failure.code == .unavailable)
                {
                    warn("\(failure.message); reconnecting")
                }
                try await Task.sleep(for: .seconds(1))
            }
        }
    }
}

struct StateSetCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Repair one key of an actor's state.",
        discussion: """
            The value is checked against the state's schema. A turn in progress is cut off, and runs again with the new \
            state. A program has its whole state under the key 'state'. Put -- before a negative number.
            """)

    /// A turn may come between reading the version and writing.
    private static let attemptsMax = 10

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The actor's path.") var path: String
    @Argument(help: "The key, as 'show' prints it.") var key: String
    @Argument(help: ArgumentHelp("The new value, such as 5 or '\"text\"'.", valueName: "JSON")) var value: String
    @Flag(help: "The value has the form of an older version, which `migrate` will get. It is not checked.")
    var unmigrated = false

    func run() async throws {
        let path = try ActorPath(argument: self.path).description
        guard isJSON(Array(self.value.utf8)) else {
            throw CommandFailure(
                "the value is not JSON", hint: #"a text needs its quotes, as in '"text"'"#, status: .usage)
        }
        struct Patch: Encodable {
            var set: [String: RawJSON]
            var unmigrated: Bool
        }
        let value = try JSON.decode(RawJSON.self, from: self.value.utf8)
        let body = JSON.encode(Patch(set: [self.key: value], unmigrated: self.unmigrated))
        try await self.withNode { node in
            for attempt in 1...Self.attemptsMax {
                let tag = try await node.request("GET", "/v1/actors" + path).headers.first(name: "ETag") ?? "0"
                do {
                    let (patched, bytes) = try await node.decoded(
                        JSONValue.self, "/v1/state" + path, method: "PATCH",
                        headers: [("Content-Type", "application/json"), ("If-Match", tag)], body: body,
                        timeout: .seconds(60))
                    return try self.output.show(bytes) {
                        printLine("\(path) has version \(patched["version"]?.text ?? "") now")
                    }
                } catch let failure as CommandFailure where failure.code == .conflict && attempt < Self.attemptsMax {}
            }
        }
    }
}

struct StateExportCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Print all data of actors, one JSON record per line.",
        discussion: """
            Actors keep running. The records of each actor are of one moment, but not those of different actors. If a \
            large actor keeps changing while it is read, its last record is marked as torn, and the command exits with 1.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var actors: ActorSelection

    func run() async throws {
        try await self.withNode { node in
            var exporter = ActorExporter(node, self.output)
            defer { exporter.flush() }
            if let prefix = self.actors.prefix {
                try await self.actors.refuseSystemActors(at: node)
                try await exporter.export(prefix: prefix)
            } else {
                for path in try await self.actors.resolve(at: node) { try await exporter.export(path) }
            }
            guard exporter.tornCount == 0 else {
                throw CommandFailure(
                    "\(counted(exporter.tornCount, "actor is", "actors are")) marked as torn in the export",
                    hint: "export them again while they take no turns, or use 'meshnode backup'")
            }
        }
    }
}

struct StateDeleteCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete the state, timers and waiting messages of actors.",
        discussion:
            "A turn in progress is cut off, and waiting callers get an error. Open callbacks reach nobody. Dead letters stay."
    )

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var actors: ActorSelection

    func run() async throws {
        try await self.withNode { node in
            let given = try await self.actors.resolve(at: node)
            var paths = given
            // A mistyped path must not look like a success.
            for path in self.actors.prefix == nil ? paths : [] {
                guard try await node.records(of: path, after: nil).records.isEmpty else { continue }
                warn("\(path) has no state, timers or messages")
                paths.removeAll { $0 == path }
            }
            // An actor without data may be in its first turn.
            try await node.erase(given)
            try self.output.show(["deleted": paths]) { printLine("\(counted(paths.count, "actor")) deleted") }
        }
    }
}

struct ActorSelection: ParsableArguments {
    @Argument(help: "The actors' paths.") var paths: [String] = []
    @Option(help: ArgumentHelp("All actors whose path begins with this, such as /carts/.", valueName: "PREFIX"))
    var prefix: String?

    func validate() throws {
        guard self.paths.isEmpty != (self.prefix == nil) else { throw ValidationError("give either paths or --prefix") }
        guard self.prefix?.hasPrefix("/") ?? true else { throw ValidationError("--prefix must begin with /") }
    }

    func resolve(at node: NodeAPI) async throws -> [String] {
        guard let prefix = self.prefix else { return try self.paths.map { try ActorPath(argument: $0).description } }
        try await self.refuseSystemActors(at: node)
        return try await node.storedActors(prefix: prefix).map(\.path).sorted()
    }

    /// Listings leave system actors out, so their prefix would select nothing. Only the node can tell their kinds from
    /// the built-in ones, and it refuses to read any path of such a kind.
    func refuseSystemActors(at node: NodeAPI) async throws {
        let segments = (self.prefix ?? "").split(separator: "/")
        guard segments.count >= 2, let path = try? ActorPath("/\(segments[0])/\(segments[1])/KEY"), path.isReserved
        else { return }
        _ = try await node.records(of: path.description, after: nil)
    }
}

struct RestartCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "restart",
        abstract: "Restart the handlers of an Actor definition, for example after a code change.",
        discussion: "A turn in progress finishes, and each actor's next turn runs in a new process. No message is lost."
    )

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of the definition.", completion: .definitions) var name: String

    func run() async throws {
        // As 'get all' prints it.
        let name = self.name.hasPrefix("actor/") ? String(self.name.dropFirst("actor/".count)) : self.name
        try await self.withNode { node in
            let (view, bytes) = try await node.decoded(
                RestartView.self, "/v1/definitions/\(percentEncoded(name))/restart", method: "POST")
            guard view.missing.isEmpty else {
                throw CommandFailure(
                    "no answer from \(view.missing.joined(separator: ", ")), so some actors may not have restarted",
                    hint: "repeat the command when 'meshnode members' shows them as alive or dead")
            }
            try self.output.show(bytes) { printLine(printable("\(view.name) restarted")) }
        }
    }
}
