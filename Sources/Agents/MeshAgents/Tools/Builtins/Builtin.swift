public import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshJournal
internal import MeshKnowledge
internal import MeshStore

/// A tool that the daemon brings along. Each is made from the `config` of its entry in `spec.tools`.
public struct Builtin: Sendable {
    /// Who calls a built-in.
    struct Context: Sendable {
        let environment: ToolEnvironment
        var agent = ""
        var session: String?
        var owner: String?
        var user: EndUser?
        var idempotencyKey = randomID()
        var knowledge: MemorySpec.Knowledge?
        /// What a `FilterTemplate` sees.
        var variables: [String: JSONValue] = [:]
        /// Asks the agent's model, with an instruction and a text.
        var summarize: (@Sendable (String, String) async throws -> String)?
    }

    typealias Function = @Sendable (_ arguments: JSONValue, Context) async throws -> JSONValue

    /// What is known of a built-in before it has a `config`.
    struct Kind: Sendable {
        /// What it takes from its agent or its `config`.
        enum Need: Sendable { case pipeline, model }

        let need: Need?
        let description: String
        let parameters: JSONValue
        let make: @Sendable (_ config: FieldReader?) throws -> Function

        /// A parameter is its type, or else its whole schema. A final `?` makes its name optional.
        init(
            _ description: String, _ parameters: [String: JSONValue], needs need: Need? = nil,
            make: @escaping @Sendable (FieldReader?) throws -> Function
        ) {
            var properties: [String: JSONValue] = [:]
            for (name, schema) in parameters {
                properties[name.filter { $0 != "?" }] = schema.string == nil ? schema : ["type": schema]
            }
            let required = parameters.keys.filter { !$0.hasSuffix("?") }.sorted().map(JSONValue.string)
            self.description = description
            self.parameters = ["type": "object", "properties": .object(properties), "required": .array(required)]
            self.need = need
            self.make = make
        }
    }

    static let kinds: [String: Kind] = [
        "cache_store": .cache, "datetime_now": .dateTime, "graphql_query": .graphQL, "http_request": .httpRequest,
        "json_transform": .jsonTransform, "rag_ingest": .ragIngest, "rag_query": .ragQuery, "read_file": .readFile,
        "send_webhook": .sendWebhook, "sql_query": .sqlQuery, "text_summarize": .summarize, "web_scrape": .webScrape,
        "wikipedia": .wikipedia, "write_file": .writeFile,
    ]
    /// These need an account with a third party.
    static let unsupported = ["send_email", "send_message", "send_slack", "web_search"]

    let kind: Kind
    /// The RAG pipeline that its `config` names.
    let pipeline: String?
    /// The one in which its argument `path` begins. Nil if it has no such argument.
    let directory: String?
    private let function: Function

    init(_ kind: Kind, config: FieldReader?) throws {
        (self.kind, self.function) = (kind, try kind.make(config))
        self.pipeline = kind.need == .pipeline ? try config?.optional("pipeline") : nil
        self.directory = kind.parameters["properties"]?["path"] == nil ? nil : try FileAccess(config).roots.first
    }

    /// `builtin` names the built-in if the tool has another name.
    init(_ fields: FieldReader) throws {
        let name = try fields.requiredChoice(
            fields.has("builtin") ? "builtin" : "name",
            among: (Self.kinds.keys + [SandboxTool.builtinName, FileTool.builtinName]).sorted(),
            unsupported: Self.unsupported)
        guard let kind = Self.kinds[name] else { preconditionFailure("an unlisted built-in") }
        do { try self.init(kind, config: fields.section("config")) } catch let error as AgentError {
            throw fields.unsupported("config", error.message, hint: error.hint)
        }
    }

    func call(_ name: String, _ arguments: JSONValue, timeout: Duration, in context: Context) async throws -> String {
        try await ToolLimits.run(name, within: timeout) {
            ToolLimits.text(of: Array(try await self.function(arguments, context).text.utf8))
        }
    }

    /// The names, descriptions and parameters of all built-ins.
    public static var catalog: [JSONValue] {
        var kinds = self.kinds.mapValues { (description: $0.description, parameters: $0.parameters) }
        kinds[SandboxTool.builtinName] = (SandboxTool.description, SandboxTool.parameters)
        kinds[FileTool.builtinName] = (
            "Gives the tools read, write, edit and search, for the run's files.", ["type": "object"]
        )
        return kinds.sorted { $0.key < $1.key }.map { name, kind in
            [
                "name": .string(name), "type": "builtin", "description": .string(kind.description),
                "parameters": kind.parameters,
            ]
        }
    }

    /// Calls a built-in that needs no `config`, outside any run.
    public static func execute(_ name: String, _ arguments: JSONValue, using environment: ToolEnvironment) async throws
        -> String
    {
        guard let tool = ToolSpec.builtin(named: name), case .builtin(let builtin) = tool.action else {
            throw MeshError(
                .notFound, "there is no built-in tool '\(name.prefix(64))' that works without a config",
                hint: "GET /v1/tools lists the built-ins")
        }
        do { try tool.check(arguments) } catch { throw MeshError(.invalidArgument, error.message) }
        return try await builtin.call(name, arguments, timeout: tool.timeout, in: Context(environment: environment))
    }
}
