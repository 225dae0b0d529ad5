internal import ArgumentParser
internal import MeshAPI
internal import MeshDocuments
internal import MeshGateway
internal import MeshJournal
internal import MeshSupport

struct APIKeyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "apikey", abstract: "Create, list, update or revoke the API keys of clients.",
        subcommands: [
            APIKeyCreateCommand.self, APIKeyListCommand.self, APIKeyUpdateCommand.self, APIKeyRevokeCommand.self,
        ])
}

struct APIKeyCreateCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a key, and print its secret once.",
        discussion: """
            An observer reads the mesh and all runs. An invoker calls agents, and sees its own runs. A worker also \
            serves agents, and uses actors and shared state. An admin may do everything. An approver only answers \
            questions. With --namespace, each role reaches only what is in that namespace.
            """)

    @Argument(help: "The key's name, which owns its runs and sessions.") var name: String
    @Option(help: "approver, observer, invoker, worker or admin. A new key is an invoker by default.") var role: String?
    @Option(help: ArgumentHelp("The only namespace that the key reaches.", valueName: "NAME")) var namespace: String?
    @Option(
        help: ArgumentHelp("Only these agents and models, with * for any text; may be repeated.", valueName: "PATTERN"))
    var agents: [String] = []
    @Option(
        help: ArgumentHelp(
            "Only these actors, with * for a whole segment; may be repeated. An invoker may then call them.",
            valueName: "PATTERN"))
    var paths: [String] = []
    @Option(help: ArgumentHelp("On each node.", valueName: "COUNT")) var requestsPerMinute: Int?
    @Option(help: ArgumentHelp("On all nodes together.", valueName: "COUNT")) var meshRequestsPerMinute: Int?
    @Option(help: ArgumentHelp("Model tokens, in the whole mesh.", valueName: "COUNT")) var tokensPerDay: Int?
    @Option(help: ArgumentHelp("The same for each end user.", valueName: "COUNT")) var userTokensPerDay: Int?
    @Option(help: ArgumentHelp("The key's lifetime, such as 90d.", valueName: "DURATION")) var expires: String?
    @Flag(help: "Give an existing key a new secret. It keeps its data, and the settings that you do not name.")
    var replace = false
    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        var request = APIKeyRequest(name: self.name, role: self.replace ? nil : Caller.Role.invoker)
        if let text = self.role {
            guard let role = Caller.Role(rawValue: text) else {
                throw CommandFailure(
                    "--role: '\(text)' is not approver, observer, invoker, worker or admin", status: .usage)
            }
            request.role = role
        }
        request.agents = self.agents.isEmpty ? nil : self.agents.flatMap { $0.split(separator: ",").map(String.init) }
        request.paths = self.paths.isEmpty ? nil : self.paths.flatMap { $0.split(separator: ",").map(String.init) }
        request.requestsPerMinute = self.requestsPerMinute
        request.tokensPerDay = self.tokensPerDay
        request.meshRequestsPerMinute = self.meshRequestsPerMinute
        request.userTokensPerDay = self.userTokensPerDay
        request.namespace = self.namespace
        request.replace = self.replace
        request.expiresInSeconds = try self.expires.map { Int(try Duration($0, of: "--expires").components.seconds) }
        try await self.printResponse(APIKeyView.self, "/v1/apikeys", method: "POST", body: JSON.encode(request)) {
            key in
            printLine(printable(key.key ?? ""))
            let rates = [
                key.requestsPerMinute.map { "\($0) requests per minute" },
                key.meshRequestsPerMinute.map { "\($0) requests per minute in the mesh" },
            ].compactMap(\.self)
            let budgets = [
                key.tokensPerDay.map { "\($0) tokens per day" },
                key.userTokensPerDay.map { "\($0) tokens per day for each end user" },
            ].compactMap(\.self)
            let actors = key.paths.map { " and the actors " + $0.joined(separator: ", ") } ?? ""
            let agents = (key.agents?.joined(separator: ", ") ?? "all agents") + actors
            let terms = [
                agents + (key.namespace.map { " in the namespace \($0)" } ?? ""),
                rates.isEmpty ? "no rate limit" : rates.joined(separator: ", "),
                budgets.isEmpty ? "no budget" : budgets.joined(separator: ", "),
                key.expires.map { "expires \($0)" } ?? "no expiry",
            ]
            warn(raw: printable("Created the \(key.role.rawValue) key \(key.name): \(terms.joined(separator: "; "))."))
            if let owner = key.owner, owner != key.name, !self.replace {
                warn(raw: printable("It has none of the earlier key's runs or sessions, and owns its own as \(owner)."))
            }
            warn(raw: "Its secret cannot be shown again.")
        }
    }
}

struct APIKeyListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "List the keys, without secrets.")

    private struct List: Decodable, Sendable { var keys: [APIKeyView] }

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        try await self.printResponse(List.self, "/v1/apikeys") { list in
            guard !list.keys.isEmpty else {
                return warn(raw: "There are no API keys; 'meshnode apikey create NAME' adds one.")
            }
            let hasNamespaces = list.keys.contains { $0.namespace != nil }
            let hasOwners = list.keys.contains { $0.owner ?? $0.name != $0.name }
            let hasPaths = list.keys.contains { $0.paths != nil }
            let paths: [Table.Column] = hasPaths ? [.flexible("PATHS", min: 8)] : []
            var table = Table(
                [
                    .left("NAME"), .left("ROLE"), .left("STATUS"), .flexible("AGENTS", min: 8), .right("REQUESTS/MIN"),
                    .right("TOKENS/DAY"), .left("EXPIRES"),
                ] + (hasNamespaces ? [.left("NAMESPACE")] : []) + (hasOwners ? [.left("OWNER")] : []) + paths)
            for key in list.keys {
                var row: [String] = [key.name, key.role.rawValue, key.status.rawValue]
                row.append(key.agents?.joined(separator: ",") ?? "*")
                row.append(Self.limits(key.requestsPerMinute, key.meshRequestsPerMinute, per: "mesh"))
                row.append(Self.limits(key.tokensPerDay, key.userTokensPerDay, per: "user"))
                row.append(key.expires.map { "\($0.prefix(16))Z" } ?? "never")
                if hasNamespaces { row.append(key.namespace ?? "-") }
                if hasOwners { row.append(key.owner ?? key.name) }
                if hasPaths { row.append(key.paths?.joined(separator: ",") ?? "-") }
                table.add(row)
            }
            printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
        }
    }

    private static func limits(_ limit: Int?, _ other: Int?, per scope: String) -> String {
        var parts: [String] = []
        if let limit { parts.append("\(limit)") }
        if let other { parts.append("\(other)/\(scope)") }
        return parts.isEmpty ? "-" : parts.joined(separator: ",")
    }
}

struct APIKeyUpdateCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "update", abstract: "Change the limits of a key, and keep its secret.",
        discussion: "Each limit is a number, or 'none' to remove it. The limits that you do not name stay.")

    @Argument(help: "The key's name.") var name: String
    @Option(help: ArgumentHelp("On each node.", valueName: "COUNT")) var requestsPerMinute: String?
    @Option(help: ArgumentHelp("On all nodes together.", valueName: "COUNT")) var meshRequestsPerMinute: String?
    @Option(help: ArgumentHelp("Model tokens, in the whole mesh.", valueName: "COUNT")) var tokensPerDay: String?
    @Option(help: ArgumentHelp("The same for each end user.", valueName: "COUNT")) var userTokensPerDay: String?
    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        let given = [
            "requests_per_minute": self.requestsPerMinute, "mesh_requests_per_minute": self.meshRequestsPerMinute,
            "tokens_per_day": self.tokensPerDay, "user_tokens_per_day": self.userTokensPerDay,
        ].compactMapValues(\.self)
        let wrong = given.values.first { $0 != "none" && Int($0) ?? 0 < 1 }
        guard !given.isEmpty, wrong == nil else {
            throw CommandFailure(
                "give a limit, as a whole number from 1 or as 'none'"
                    + (wrong.map { ", not '\(printable($0))'" } ?? ""), hint: "for example: --tokens-per-day 500000",
                status: .usage)
        }
        let body = JSON.encode(given.mapValues { Int($0).map(JSONValue.integer) ?? .null })
        try await self.printResponse(
            APIKeyView.self, "/v1/apikeys/" + percentEncoded(self.name), method: "PATCH", body: body
        ) {
            printLine("updated \(printable($0.name))")
        }
    }
}

struct APIKeyRevokeCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke", abstract: "Revoke a key, and close its open connections.")

    @Argument(help: "The key's name.") var name: String
    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        try await self.printResponse(APIKeyView.self, "/v1/apikeys/" + percentEncoded(self.name), method: "DELETE") {
            printLine("revoked \(printable($0.name))")
        }
    }
}
