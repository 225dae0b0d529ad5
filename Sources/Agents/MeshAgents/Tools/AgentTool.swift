internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// The fields of a tool of `type: agent`.
enum AgentTool {
    static let parameters: JSONValue = [
        "type": "object", "required": ["query"],
        "properties": ["query": ["type": "string", "description": "The question or task for the agent."]],
    ]

    static func action(_ fields: FieldReader) throws -> ToolSpec.Action {
        .agent(
            name: try fields.agentName("agent"),
            contextTransform: try fields.optional("context_transform", as: Transform.self)?.template)
    }

    /// A template, or as in Astromesh one expression without braces around it: `{score: data.score}`.
    private struct Transform: Decodable {
        var template: Template?

        init(from decoder: any Decoder) throws {
            let source = try decoder.singleValueContainer().decode(String.self)
            guard !source.allSatisfy(\.isWhitespace) else { return }
            let hasTags = source.contains("{{") || source.contains("{%")
            do throws(TemplateSyntaxError) {
                self.template = try hasTags ? Template(parsing: source) : Template(jsonOf: source)
            } catch {
                throw error.located(in: decoder)
            }
        }
    }
}
