internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshModels

/// An agent's tools. Each call is a step, and whatever goes wrong with it goes back to the model as the result.
struct Toolbox: Sendable {
    let tools: [ToolSpec]
    let environment: ToolEnvironment
    /// Programs inherit its keys, and must not print them into the journal.
    let model: ModelSpec

    var descriptions: [ToolDescription] {
        self.tools.map { ToolDescription(name: $0.name, description: $0.description, parameters: $0.parameters.json) }
    }

    /// Throws only if the branch is canceled.
    func result(of call: ToolCall, key: String, in run: RunContext) async throws -> String {
        do {
            return try await self.perform(call, key: key, in: run)
        } catch let error as AgentError {
            return "Error: \(error)"
        }
    }

    private func perform(_ call: ToolCall, key: String, in run: RunContext) async throws -> String {
        let checked: (tool: ToolSpec, arguments: JSONValue)
        do { checked = try self.check(call) } catch {
            // A step, so that the refusal shows in the run.
            return try await run.step("tool", name: String(call.name.prefix(64)), key: key) { _ -> String in throw error
            }.value
        }
        let (tool, arguments) = checked
        if tool.requiresApproval { try await self.approve(tool, arguments, key: key, in: run) }
        switch tool.action {
        case .external(let external):
            return try await run.step("tool", name: tool.name, key: key, input: arguments, once: tool.once) { step in
                do {
                    let result = try await external.call(
                        arguments, idempotencyKey: step.idempotencyKey, timeout: tool.timeout, using: self.environment)
                    return self.model.redactingKeys(in: result)
                } catch var error as AgentError {
                    error.message = self.model.redactingKeys(in: error.message)
                    throw error
                }
            }.value
        case .agent(let name, let transform):
            let input = arguments.object?.count == 1 ? arguments["query"] ?? arguments : arguments
            let variables = try run.variables.merging(Self.context(transform, of: arguments)) { $1 }
            return try await run.call(name, input, variables: variables, timeout: tool.timeout, key: key).text
        }
    }

    private func approve(_ tool: ToolSpec, _ arguments: JSONValue, key: String, in run: RunContext) async throws {
        let answer = try await run.ask(
            "Approve the call of \(tool.name) with \(arguments.json)?", schema: ["type": "boolean"],
            timeout: tool.approvalTimeout, key: key + "/approval")
        guard answer.input != true else { return }
        let reason = answer.comment.map { ": \($0)" } ?? ""
        throw AgentError("rejected", "\(answer.by ?? "a person") rejected the call of \(tool.name)\(reason)")
    }

    private func check(_ call: ToolCall) throws(AgentError) -> (tool: ToolSpec, arguments: JSONValue) {
        guard let tool = self.tools.first(where: { $0.name == call.name }) else {
            let names = self.tools.map(\.name).joined(separator: ", ")
            throw AgentError(
                "unknown_tool", "there is no tool '\(call.name.prefix(64))'",
                hint: names.isEmpty ? "answer without tools" : "the tools are: \(names)")
        }
        let text = call.arguments.allSatisfy(\.isWhitespace) ? "{}" : call.arguments
        guard let arguments = try? JSON.decode(JSONValue.self, from: text.utf8),
            arguments.depth <= AgentLimits.valueDepthMax
        else {
            throw AgentError("invalid_arguments", "the arguments of \(tool.name) are not valid JSON")
        }
        let violations = tool.parameters.violations(in: arguments)
        guard violations.isEmpty else {
            throw AgentError(
                "invalid_arguments",
                "the arguments of \(tool.name) are invalid: \(violations.prefix(8).joined(separator: "; "))")
        }
        return (tool, arguments)
    }

    /// `context_transform` renders a JSON object from the call's arguments, which it sees as `data`.
    private static func context(_ transform: Template?, of arguments: JSONValue) throws(AgentError) -> [String:
        JSONValue]
    {
        guard let text = try transform?.render(["data": arguments]) else { return [:] }
        guard let context = (try? JSON.decode(JSONValue.self, from: text.utf8))?.object else {
            throw AgentError(
                "invalid_context", "context_transform did not render a JSON object",
                hint: "pass values through | tojson")
        }
        return context
    }
}
