package import MeshAPI
package import MeshRuns

/// The tools of a `kind: Agent`, which workers may offer to a model: those of its MCP servers, or all of them.
package protocol SharedTools: Sendable {
    var hasServers: Bool { get }
    func isOnce(server: String) -> Bool
    /// Each tool has `server`, `name`, `description` and `parameters`.
    func list() async throws -> JSONValue
    func call(_ call: ToolCall, server: String, of agent: String, as step: RunStep, in run: RunContext) async throws
        -> String
    /// The files that the model gets with the result of the call under this key.
    func files(ofCallAt key: String, usesWorkspace: Bool, in run: RunContext) -> [ChatFile]
    /// A model that gets the bytes of such files.
    func loadingFiles(for model: any ChatModel, in run: RunContext) -> any ChatModel

    /// Takes the step with this key, and further ones below it.
    func lend(at key: String, in run: RunContext) async throws -> LentTools
    /// Makes the call as the agent itself would, with the skills of that listing. `server` is the entry of `spec.tools`.
    func perform(_ call: ToolCall, server: String, of lent: LentTools, at key: String, in run: RunContext) async throws
        -> String
    /// By their names.
    func instructions(ofSkills version: String?, in run: RunContext) async throws -> [String: String]
    /// Applies a worker's writes to the run's workspace, in the step with this key. Returns that step's result.
    func apply(_ writes: [String: FileWrite], at key: String, in run: RunContext) async throws -> JSONValue
}

/// What a worker's chat gets of an agent with `tools_of`. A step records it.
package struct LentTools: Codable, Sendable {
    /// As in `SharedTools.list`. Those that are `ordered` must be called one after the other.
    package var tools: [JSONValue]
    /// For the system prompt.
    package var instructions: String
    /// See `Transcript`.
    package var guidance: String
    /// The version of the agent's skills.
    package var skills: String?
    package var workspace: Bool

    package init(tools: [JSONValue], instructions: String, guidance: String, skills: String?, workspace: Bool) {
        self.tools = tools
        self.instructions = instructions
        self.guidance = guidance
        self.skills = skills
        self.workspace = workspace
    }

    private enum CodingKeys: String, CodingKey { case tools, instructions, guidance, skills, workspace }
}
