public import MeshAPI
public import MeshRuns

/// What callers can know of an agent.
public struct AgentContract: Codable, Sendable {
    public var name: String
    /// `Agent`, or `Function` if workers execute it.
    public var kind = "Agent"
    public var description = ""
    @Nullable public var namespace: String?
    public var labels: [String: String] = [:]
    @Nullable public var version: String?
    /// JSON Schemas; the empty one accepts any value.
    public var inputSchema: JSONValue = [:]
    public var outputSchema: JSONValue = [:]
    public var streaming = true
    @Nullable public var chunkSchema: JSONValue?
    /// False for a background task, which cannot be called.
    public var invocable = true
    public var tags: [String] = []
    public var tools: [String] = []
    /// False if the agent is no tool of the MCP server.
    public var mcp: Bool?
    /// False if its steps do not show their input and output.
    public var recordsSteps: Bool?
    /// How many workers serve a function now.
    @Nullable public var workers: Int?
    /// Only while its queue is paused.
    public var paused: Bool?
    /// Not encoded, since the SDKs derive `skills` from the other fields.
    package var cardSkills: [CardSkill] = []

    public init(name: String) { self.name = name }

    private enum CodingKeys: String, CodingKey {
        case name, kind, description, namespace, labels, version, streaming, invocable, tags, tools, workers, mcp,
            paused
        case recordsSteps = "record_steps"
        case chunkSchema = "chunk_schema"
        case inputSchema = "input_schema"
        case outputSchema = "output_schema"
    }
}
