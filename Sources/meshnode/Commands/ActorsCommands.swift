internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshSupport

struct ActorsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "actors", abstract: "List actors and their types, and help one that is stuck.",
        subcommands: [
            ActorsListCommand.self, ActorsTypesCommand.self, ActorsRetryCommand.self, ActorsSkipCommand.self,
            ActorsPinCommand.self, ActorsUnpinCommand.self,
        ], defaultSubcommand: ActorsListCommand.self)
}

struct ActorsListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List all actors that have a mailbox, an activation or state.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Only paths with this prefix, such as /text/.") var prefix = ""
    @Flag(help: "Only actors whose messages do not advance, each with the reason.") var stuck = false

    func run() async throws {
        let view = try await self.withNode { try await $0.actors(prefix: self.prefix, isOnlyStuck: self.stuck) }
        try self.output.show(view) {
            let table = self.stuck ? Self.table(ofStuck: view.actors) : Self.table(of: view.actors)
            printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
            let stuck = view.actors.count { $0.stuck != nil }
            if !self.stuck, stuck > 0 { warn("\(counted(stuck, "actor is", "actors are")) stuck; --stuck says why") }
            warn(ofSilent: view.missing, "their actors are missing")
        }
        try requireWholeList(leaderless: view.leaderless)
    }

    private static func table(of actors: [ActorView]) -> Table {
        var table = Table([
            .flexible("PATH", min: 24), .flexible("LEADER", min: 8), .flexible("DEFINITION", min: 8), .left("STATE"),
            .right("DEPTH"), .right("PROCESSED"),
        ])
        for actor in actors {
            table.add(
                [
                    actor.path, actor.node, Human.text(actor.definition), actor.state, String(actor.depth),
                    String(actor.processed),
                ], styles: [3: Style(state: actor.state)])
        }
        return table
    }

    private static func table(ofStuck actors: [ActorView]) -> Table {
        var table = Table([
            .flexible("PATH", min: 24), .right("DEPTH"), .right("TURN"), .right("ATTEMPT"), .flexible("WORKER", min: 8),
            .flexible("WHY", min: 24),
        ])
        for actor in actors {
            table.add([
                actor.path, String(actor.depth),
                actor.turn_age_ms.map { Human.duration(seconds: Double($0) / 1_000) } ?? "-",
                Human.count(actor.attempt),
                actor.worker ?? "-", [actor.stuck, actor.last_error].compactMap(\.self).joined(separator: ": "),
            ])
        }
        return table
    }
}

struct ActorsTypesCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "types", abstract: "List the types of actors, with their methods, workers and backlog.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        try await self.printResponse(ActorTypesView.self, "/v1/actor-types") { view in
            var table = Table([
                .flexible("NAME", min: 8), .flexible("PATH", min: 16), .left("VERSION"), .right("WORKERS"),
                .right("WAITING"), .right("DEAD"), .flexible("METHODS", min: 12), .flexible("TABLES", min: 6),
            ])
            for type in view.types {
                let methods = type.methods.compactMap { method in
                    method["name"]?.string.map { method["readonly"] == true ? "\($0) (read-only)" : $0 }
                }
                table.add([
                    type.name, type.path, type.pinned.map { "\($0) (pinned)" } ?? type.version ?? "-",
                    type.handler == "worker" ? String(type.workers) : type.handler, String(type.waiting),
                    String(type.dead_letters),
                    Human.text(methods.joined(separator: ", ")),
                    Human.text((type.tables ?? []).compactMap { $0["name"]?.string }.joined(separator: ", ")),
                ])
            }
            printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
            warn(ofSilent: view.missing, "their messages and dead letters are not counted")
        }
    }
}

struct ActorsRetryCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "retry", abstract: "Run an actor's next message now: cut off its turn, or end its pause.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The actor's path.") var path: String

    func run() async throws { try await self.unblock(self.path, "retry", outcome: "runs again") }
}

struct ActorsSkipCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "skip", abstract: "Make a stuck actor's next message a dead letter, and cut off its turn.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The actor's path.") var path: String
    @Option(help: ArgumentHelp("Skip only the message with this id, also if the actor is not stuck.", valueName: "ID"))
    var message: String?

    func run() async throws {
        try await self.unblock(self.path, "skip" + query(["message": self.message]), outcome: "is a dead letter now")
    }
}

struct ActorsPinCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "pin", abstract: "Move the actors of a type to one version, while a worker of it is attached.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "A name from 'types'.") var type: String
    @Argument(help: ArgumentHelp("A version that the actor's code declares.", valueName: "VERSION")) var name: String
    @Flag(help: "Also if that version cannot read the stored states. Their messages then wait.") var force = false

    func run() async throws { try await self.pin(actors: self.type, to: .string(self.name), isForced: self.force) }
}

struct ActorsUnpinCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "unpin", abstract: "Move the actors of a type to its newest attached version again.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "A name from 'types'.") var type: String

    func run() async throws { try await self.pin(actors: self.type, to: .null) }
}

extension ClientCommand {
    fileprivate func unblock(_ text: String, _ action: String, outcome: String) async throws {
        let path = try ActorPath(argument: text)
        try await self.printResponse(
            JSONValue.self, "/v1/actors\(path):\(action)", method: "POST", timeout: .seconds(60)
        ) {
            printLine(printable("message \($0["message_id"]?.text ?? "") of \(path) \(outcome)"))
        }
    }

    fileprivate func pin(actors type: String, to version: JSONValue, isForced: Bool = false) async throws {
        let body: JSONValue = isForced ? ["version": version, "force": true] : ["version": version]
        _ = try await self.withNode {
            try await $0.request(
                "POST", "/v1/actor-types/\(percentEncoded(type))/pin", headers: [("Content-Type", "application/json")],
                body: JSON.encode(body))
        }
        try self.output.show(["name": .string(type), "pinned": version] as JSONValue) {
            printLine(printable(version.string.map { "\(type) is pinned to version \($0)" } ?? "\(type) is not pinned"))
        }
    }
}
