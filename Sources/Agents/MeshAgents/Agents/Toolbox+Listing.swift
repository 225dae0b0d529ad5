internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshJournal
internal import MeshRuns
internal import MeshSandbox

/// A tool as an MCP server or the contract of a function or an actor describes it. Steps record it.
struct ListedTool: Codable, Sendable {
    var name: String
    var description: String
    var parameters: JSONValue
}

extension Toolbox {
    /// The toolbox for one run, with the tools of its MCP servers, the parameters of its functions, and that version
    /// of its skills. If it `isRecorded`, each listing is a step, so that a replay sees the same tools.
    func listed(in run: RunContext, skills: String?, isRecorded: Bool = true, checksDenials: Bool = true) async throws
        -> Toolbox
    {
        func list<Value: Codable & Sendable>(_ entry: ToolSpec, _ body: () async throws -> Value) async throws -> Value
        {
            guard isRecorded else { return try await body() }
            return try await run.step("tools", name: entry.name, key: "tools/" + entry.name) { _ in try await body() }
                .value
        }
        var toolbox = self
        toolbox.tools = []
        var names = Set(self.tools.filter { !$0.isServer }.map(\.name) + (skills == nil ? [] : [ToolCall.skillTool]))
        // The tools of an actor's entry follow one another, and share a listing.
        var methods: [ListedTool] = []
        var served: [String: [String]] = [:]
        for entry in self.tools {
            switch entry.action {
            case .mcp(let server):
                guard !self.permissions.denies([entry.name]) else { continue }
                let listed = try await list(entry) { [served] () async throws -> [ListedTool] in
                    let found = try await server.tools(timeout: entry.timeout, using: self.environment)
                    if checksDenials { try self.checkDenials(with: found, of: entry, after: served) }
                    return found
                }
                served[entry.name] = listed.map(\.name)
                toolbox.add(listed, of: server, entry, avoiding: &names)
            case .function(let name, _) where !entry.hasParameters && self.permissions.permits(entry.name):
                let found = try await list(entry) { try Self.contract(of: name, in: run) }
                var tool = entry.described(as: found)
                if found.parameters["type"] != "object" {
                    tool = entry.described(as: found.wrapped)
                    tool.action = .function(name, wrapsInput: true)
                }
                if !entry.description.isEmpty { tool.description = entry.description }
                toolbox.tools.append(tool)
            case .actorMethod(let target):
                if target.method == target.methods[0] { methods = [] }
                guard self.permissions.permits(entry.name, entry.entry) else {
                    toolbox.tools.append(entry)
                    continue
                }
                if methods.isEmpty { methods = try await list(entry) { try target.listing(in: run) } }
                var tool = methods.first { $0.name == target.method }.map(entry.described(as:)) ?? entry
                tool.description = [entry.description, tool.description].filter { !$0.isEmpty }.joined(separator: " ")
                toolbox.tools.append(tool)
            case .sandboxed(var confined) where confined.program == nil:
                confined.sandbox.network = try confined.sandbox.network?.bound(to: run.session, ticket: nil)
                var tool = entry
                tool.description += " " + confined.limits(timeout: entry.timeout)
                tool.description += await SandboxLibraries.description(of: confined.confinement).map { " " + $0 } ?? ""
                toolbox.tools.append(tool)
            default: toolbox.tools.append(entry)
            }
        }
        if !self.permissions.denies([ToolCall.skillTool]), let skills = try await self.skills(skills) {
            var tool = try Document(["name": .string(ToolCall.skillTool), "type": "client"]).decode(ToolSpec.self)
            (tool.action, tool.parameters) = (.skill, try JSONSchema(skills.parameters))
            tool.description = "Loads the instructions of one of your skills."
            toolbox.skills = skills
            toolbox.tools.append(tool)
            toolbox.permissions = self.permissions.allowing(tool.name)
        }
        return toolbox
    }

    /// Throws for a denial that `apply` could not check, once the last server has listed its tools.
    func checkDenials(with found: [ListedTool], of entry: ToolSpec, after earlier: [String: [String]]) throws {
        guard case .mcp(let server) = entry.action, server.selected == nil else { return }
        var listed = earlier
        listed[entry.name] = found.map(\.name)
        guard let denial = self.permissions.unmatchedDenial(among: self.tools, listed: listed) else { return }
        throw AgentError(
            .unknownTool, "spec.permissions denies '\(denial.prefix(64))', which matches none of the agent's tools",
            hint: "correct that entry of denied_actions, or remove it")
    }

    mutating func add(
        _ listed: [ListedTool], of server: MCPServer, _ entry: ToolSpec, avoiding names: inout Set<String>
    ) {
        for found in listed {
            var tool = entry.described(as: found)
            // Models accept fewer characters in a name than MCP does.
            let name = found.name.replacingCharacters(outside: "-")
            let candidates = [name, "\(entry.name)_\(name)"].map { String($0.prefix(64)) }
            guard !self.permissions.denies([found.name, name]),
                let free = candidates.first(where: { names.insert($0).inserted })
            else { continue }
            let (shown, originals) = ShownSchema.renaming(tool.shownParameters ?? [:])
            if !originals.isEmpty {
                // A stored journal may have calls with the original names.
                let either: JSONValue = ["type": "object", "anyOf": [shown, tool.parameters.json]]
                (tool.shownParameters, tool.parameters) = (shown, (try? JSONSchema(either)) ?? entry.parameters)
            }
            tool.name = free
            let headers = MCPHeaders(of: found.parameters)
            tool.action = .external(MCPTool(server: server, name: found.name, originals: originals, headers: headers))
            self.tools.append(tool)
        }
    }

    private static func contract(of function: String, in run: RunContext) throws -> ListedTool {
        do {
            let contract = try run.host.node?.signature(of: function)
            return ListedTool(
                name: function, description: contract?.description ?? "", parameters: contract?.input ?? [:])
        } catch let error as MeshError where error.code == .notFound {
            throw AgentError(
                .unknownTool, "no worker has registered the function '\(function)'", hint: "start its worker")
        }
    }
}

extension ListedTool {
    /// Models pass arguments by name, so any other input becomes the member `input`.
    fileprivate var wrapped: ListedTool {
        var tool = self
        var input = self.parameters.object ?? [:]
        var schema: [String: JSONValue] = ["type": "object", "required": ["input"]]
        schema["$defs"] = input.removeValue(forKey: "$defs")
        schema["properties"] = ["input": .object(input)]
        tool.parameters = .object(schema)
        return tool
    }
}

extension ToolSpec {
    var isServer: Bool { if case .mcp = self.action { true } else { false } }

    /// A schema that this node cannot check is still shown to the model, and left to the tool.
    fileprivate func described(as listed: ListedTool) -> ToolSpec {
        var tool = self
        tool.description = listed.description
        tool.shownParameters = ShownSchema.of(listed.parameters)
        tool.parameters = (try? JSONSchema(listed.parameters)) ?? self.parameters
        return tool
    }
}
