public import MeshAPI
package import MeshAstromesh
public import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
public import MeshModels
internal import MeshRuns

/// A definition of `kind: Agent`.
public struct AgentSpec: Sendable {
    public var name: String
    public var namespace: String?
    public var labels: [String: String]
    public var version: String?
    public var description: String

    public var model: ModelSpec
    /// From the role that a pattern asks for to a role of `model`.
    public var roleMap: [String: String]
    var pattern: Pattern.Kind
    /// The stages of the pattern `pipeline`.
    var stages: [String]
    var guardrails: Guardrails
    package var chain: Chain?
    public var systemPrompt: Template?
    /// How often the model is asked in one run.
    public var maxIterations: Int
    /// How often the model may correct an answer that breaks `outputSchema`.
    public var maxRepairs: Int
    /// A model's text that ends at its token limit is no error.
    var allowsPartialAnswers = false
    /// The time limit for a whole run.
    public var timeout: Duration?
    public var tools: [ToolSpec]
    /// The version of a `SkillSet`, or before `meshnode apply` has stored it, its directory.
    var skills: String?
    var cardSkills: [CardSkill] = []
    var permissions: ToolPermissions
    var memory: MemorySpec
    var channels: [Channel]
    public var inputSchema: JSONSchema?
    public var outputSchema: JSONSchema?
    public var concurrencyMax: Int?
    public var holdsSlot = false
    var flowControl: FlowControl?
    var retention = Retention()
    var mcp: Bool?
    var recordsSteps: Bool?

    /// Reads what `AgentDefinitions` has compiled. Runs store these bytes, so every later version must accept them.
    public init(compiled: [UInt8]) throws(AgentError) {
        let spec: Tolerated<AgentSpec>
        do { spec = try Document(JSON.decode(JSONValue.self, from: compiled)).decode(Tolerated<AgentSpec>.self) } catch
        {
            throw AgentError(
                .invalidDefinition, "this node cannot read the agent's definition: \(error)",
                hint: "upgrade the node if a newer version applied the definition, or apply it again")
        }
        self = try spec.get()
    }

    /// Up to 63 letters, digits, `_`, `.` and `-`, beginning with a letter or digit.
    public static func isName(_ text: String) -> Bool {
        text.isIdentifier(bytesMax: 63, punctuation: "_.-") && text.first?.isPunctuation == false
    }
}
