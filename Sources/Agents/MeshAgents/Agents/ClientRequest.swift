package import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// What a caller asks of one run of a `kind: Agent`: tools that the caller executes, and a format for the answer.
///
/// It travels in the run's context, so this is a stored format. A run that calls such tools ends with the calls as its
/// output. The caller starts another run with the results, in its `SuppliedConversation`.
package struct ClientRequest: Codable, Sendable {
    package struct Tool: Codable, Sendable {
        package var name: String
        package var description: String
        package var parameters: JSONValue
        /// The arguments must match `parameters`.
        var isStrict: Bool

        package init(name: String, description: String, parameters: JSONValue, isStrict: Bool) {
            self.name = name
            self.description = description
            self.parameters = parameters
            self.isStrict = isStrict
        }

        private enum CodingKeys: String, CodingKey {
            case name, description, parameters
            case isStrict = "strict"
        }
    }

    /// What the caller wants for a conversation that exceeds the model's context, as the Responses API names it.
    package enum Truncation: String, Codable, Sendable { case auto, disabled }

    /// The key and the kind of the step with which a run ends in calls. Its result is the messages that led to them.
    package static let step = "client_tools"
    package static let anyObject: JSONValue = ["type": "object"]
    private static let variable = "_request"

    /// Children inherit the context, and the request is not for them.
    package var agent = ""
    package var tools: [Tool] = []
    /// The run must end in a call.
    package var requiresCall = false
    package var allowsParallelCalls = true
    /// A JSON Schema for the answer.
    package var format: JSONValue?
    /// See `SuppliedConversation.turnCount`.
    package var turnCount = 0
    /// The supplied conversation replaces that of the session.
    package var hasHistory: Bool?
    /// Nil if the agent cuts and summarizes as it does for a session.
    package var truncation: Truncation?
    /// `ChatRequest.tokensMax` for the model's replies that may become the answer.
    package var tokensMax: Int?

    private enum CodingKeys: String, CodingKey {
        case agent, tools, format, truncation
        case requiresCall = "requires_call"
        case allowsParallelCalls = "parallel_calls"
        case turnCount = "turn"
        case hasHistory = "history"
        case tokensMax = "max_tokens"
    }

    package init() {}

    package init?(in variables: [String: JSONValue]) {
        guard let json = variables[Self.variable], let request = try? JSON.decode(Self.self, from: JSON.encode(json))
        else { return nil }
        self = request
    }

    /// For `RunStart`.
    package var variables: [String: JSONValue] {
        let isPlain = self.isEmpty && self.hasHistory == nil && self.truncation == nil && self.tokensMax == nil
        return isPlain ? [:] : [Self.variable: JSONValue(encoding: self)]
    }

    package var isEmpty: Bool { self.tools.isEmpty && self.format == nil && self.turnCount == 0 }

    var descriptions: [ToolDescription] {
        self.tools.map {
            ToolDescription(name: $0.name, description: $0.description, parameters: ShownSchema.of($0.parameters))
        }
    }

    func has(_ tool: String) -> Bool { self.tools.contains { $0.name == tool } }

    /// The arguments of a call of one of the tools, or what the model must correct.
    func arguments(of call: ToolCall) -> Result<JSONValue, AgentError> {
        let text = call.arguments.allSatisfy(\.isWhitespace) ? "{}" : call.arguments
        guard let arguments = try? JSON.decode(JSONValue.self, from: text.utf8), arguments.object != nil else {
            return .failure(AgentError(.invalidArguments, "the arguments of \(call.name) are not a JSON object"))
        }
        let schema = self.tools.first { $0.name == call.name && $0.isStrict }.flatMap { try? JSONSchema($0.parameters) }
        let violations = (schema?.violations(in: arguments) ?? []).prefix(8).joined(separator: "; ")
        return violations.isEmpty
            ? .success(arguments)
            : .failure(AgentError(.invalidArguments, "the arguments of \(call.name) are invalid: \(violations)"))
    }

    // MARK: Ids of calls

    /// It has at most 40 characters, which is OpenAI's limit.
    ///
    /// - Parameter hasHistory: the run has messages that the caller does not get, and that the next run needs.
    static func callID(run: String, index: Int, hasHistory: Bool) -> String {
        "call_\(run)\(hasHistory ? "h" : "_")\(index)"
    }

    package static func run(ofCall id: String) -> String? {
        id.hasPrefix("call_") ? String(id.dropFirst(5).prefix(32)) : nil
    }

    /// The run that has messages for the call with this id.
    package static func runWithHistory(ofCall id: String) -> String? {
        id.dropFirst(37).first == "h" ? self.run(ofCall: id) : nil
    }
}
