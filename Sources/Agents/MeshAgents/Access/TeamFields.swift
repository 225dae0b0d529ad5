internal import MeshAPI
internal import MeshKnowledge
internal import MeshSandbox

/// The fields that a definition may have if a caller with a namespace applies it.
///
/// A field is listed only if it runs no unconfined program on a node, and reads neither the node's environment nor its files. What
/// is not listed is refused, so a new field is closed to teams until somebody has looked at it.
indirect enum TeamFields: Sendable {
    /// Any value: it is data, such as a schema or a template.
    case any
    /// Texts in which no variable of the daemon is named. The team's own secrets may be.
    case withoutVariables
    /// What a channel leaves out, it reads from the daemon's variables.
    case channel
    /// The URL of a sandbox's rule. The proxy checks what a name resolves to.
    case publicURL
    case oneOf([String])
    case object([String: TeamFields])
    /// A list, or a mapping whose keys are the author's.
    case each(TeamFields)

    static let builtins = [
        "cache_store", "datetime_now", "graphql_query", "http_request", "json_transform", "rag_ingest", "rag_query",
        "run_code", "send_webhook", "text_summarize", "web_scrape", "wikipedia", "workspace",
    ]

    /// By kind. A schedule is stored without its `apiVersion`, `kind` and `metadata`.
    static let kinds: [String: TeamFields] = [
        AgentDefinitions.kind: .document(.agent), FlowSpec.kind: .document(.flow),
        FlowSpec.workflowKind: .document(.flow), RAGSpec.kind: .document(.pipeline),
        "Schedule": .fields(
            "agent input context session labels priority user budget cron every_ms timezone catch_up_ms overlap"),
    ]

    /// The path of the first field that is not allowed.
    func violation(in value: JSONValue, at path: String = "") -> String? {
        guard value != .null else { return nil }
        func below(_ key: String) -> String { path.isEmpty ? key : path + "." + key }
        switch self {
        case .any: return nil
        case .withoutVariables:
            return (value.object?.values ?? [value]).contains {
                $0.text.replacing(SecretReference.opening, with: " ").contains("${")
            }
                ? path + " with a variable" : nil
        case .channel:
            // An Astromesh file's invalid app_token is ignored, and its channel would read the node's signing secret.
            let usesSocket = value["config"]?["app_token"]?.string.flatMap(SecretReference.name(in:)) != nil
            let needed: [String] =
                switch value["type"]?.string {
                case "webhook": ["secret"]
                case "slack": [usesSocket ? "app_token" : "signing_secret", "bot_token"]
                case "gitea", "github": ["token"]
                default: ["app_secret", "verify_token", "access_token", "phone_number_id"]
                }
            return Self.channelFields.violation(in: value, at: path)
                ?? needed.first { value["config"]?[$0] ?? .null == .null }.map { "\(path) without config.\($0)" }
        case .publicURL:
            return SandboxNetwork.isPrivate(url: value.text)
                ? path + " with a loopback, private or link-local address" : nil
        case .oneOf(let allowed): return allowed.contains(value.text) ? nil : "\(path): \(value.text)"
        case .object(let fields):
            guard value.array?.isEmpty != false else { return path + " as a list" }
            // The type says more than any of the fields that come with it.
            let members = Array(value.object ?? [:])
            let ordered = members.filter { $0.key == "type" } + members.filter { $0.key != "type" }
            return ordered.compactMap { key, member -> String? in
                guard let rule = fields[key] else { return member == .null ? nil : below(key) }
                return rule.violation(in: member, at: below(key))
            }.first
        case .each(let rule):
            let elements = (value.array ?? []).enumerated().map { ("\(path)[\($0)]", $1) }
            let members = (value.object ?? [:]).map { (below($0.key), $0.value) }
            return (elements + members).compactMap { rule.violation(in: $1, at: $0) }.first
        }
    }

    /// Whether a team could have written this entry of `spec.tools`.
    static func allows(tool: JSONValue) -> Bool {
        self.tool.violation(in: tool) == nil && !self.isUnconfined(tool)
            && (tool["type"] != "builtin" || self.builtins.contains((tool["builtin"] ?? tool["name"])?.text ?? ""))
    }

    static func isUnconfined(_ tool: JSONValue) -> Bool {
        ["exec", "mcp_stdio"].contains(tool["type"]?.text) && tool["sandbox"] != true
    }

    /// `plain` names the fields that take any value.
    private static func fields(_ plain: String, _ others: [String: TeamFields] = [:]) -> TeamFields {
        .object(plain.split(separator: " ").reduce(into: others) { $0[String($1)] = .any })
    }

    private static func document(_ spec: TeamFields) -> TeamFields {
        .fields("apiVersion kind", ["metadata": .fields("name namespace labels version description"), "spec": spec])
    }

    private static let contract =
        "input_schema output_schema max_concurrency concurrency_key rate hold_slot mcp record_steps requires prefers"
        + " retention"

    /// Steps only call agents and tools, and `TeamDefinitions` checks the tools.
    private static let flow = fields(
        contract + " description timeout_seconds undo_on_failure flow steps trigger", ["channels": .each(.channel)])

    private static let agent = fields(
        contract + " chain skills partial_answers",
        [
            "identity": .fields("description display_name avatar"), "prompts": .fields("system"),
            "orchestration": .fields("pattern stages role_map max_iterations max_repairs timeout_seconds"),
            "model": .object([
                "primary": .model, "fallback": .model, "routing": .fields("strategy health_check_interval"),
                "default": .models, "roles": .each(.models),
            ]),
            "tools": .each(.tool), "channels": .each(.channel),
            "permissions": .fields("allowed_actions denied_actions"),
            "guardrails": .object(["input": .each(.guardrail), "output": .each(.guardrail)]),
            "knowledge": .fields("pipeline top_k filter"),
            "memory": .object([
                "conversational": .fields("backend max_turns ttl strategy keep_turns summarize_after max_tokens"),
                "episodic": .fields("backend recall scope"),
                "semantic": .semantic,
            ]),
        ])

    private static let pipeline = object([
        "chunking": .fields("strategy chunk_size overlap separators"), "embeddings": .embeddings,
        "vector_store": .vectorStore, "reranking": .reranking,
        "retrieval": .fields("top_k similarity_threshold mode"),
    ])

    static let semantic = fields(
        "similarity_threshold max_results scope", ["backend": .store, "embeddings": .embeddings])

    static let vectorStore = fields("collection", ["backend": .store])

    /// An external store has collections that the mesh cannot keep apart.
    private static let store = oneOf(["mesh"])

    private static let models = fields("strategy", ["candidates": .each(.model)])

    static let model = fields(
        "provider source model parameters temperature max_tokens timeout max_retries price capabilities circuit_breaker",
        [
            "context_tokens": .any,
            "endpoint": .withoutVariables, "headers": .withoutVariables, "api_key_header": .any, "wait": .any,
            "limits": .any, "api_key": .withoutVariables, "oauth": .oauth,
        ])

    static let embeddings = fields("provider model dimension prefix input_type timeout max_retries price", server)

    static let reranking = fields("enabled provider model top_k timeout max_retries price", server)

    private static let server: [String: TeamFields] = [
        "endpoint": .withoutVariables, "headers": .withoutVariables, "api_key_header": .any, "wait": .any,
        "limits": .any, "api_key": .withoutVariables, "oauth": .oauth,
    ]

    static let tool = fields(
        "name description parameters timeout once rate_limit requires_approval approval_timeout approvers exclude_owner "
            + "agent context_transform function pipeline tools command args api_key_header end_user_header workspace strict filter end_user"
            + " path methods",
        [
            "type": .oneOf([
                "a2a", "actor", "agent", "builtin", "client", "exec", "function", "mcp_http", "mcp_sse", "mcp_stdio",
                "rag", "webhook",
            ]),
            // `TeamDefinitions` refuses a program without it. Its limits and paths are an admin's choice.
            "sandbox": .oneOf(["true"]), "environment": .withoutVariables,
            "builtin": .oneOf(builtins), "url": .withoutVariables, "headers": .withoutVariables,
            "api_key": .withoutVariables, "oauth": .oauth,
            "config": .fields(
                "pipeline filter ttl max_response_bytes scratch overlay", ["network": .each(.networkRule)]),
        ])

    private static let networkRule = fields("write push ticket", ["url": .publicURL, "headers": .withoutVariables])

    private static let oauth = fields(
        "client_id scope audience resource issuer token_url", ["client_secret": .withoutVariables])

    private static let channelFields = fields(
        "type rate_limit events when session user labels input base",
        [
            "config": .fields(
                "reply_url api_url replies senders repositories users label poll",
                [
                    "url": .publicURL, "token": .withoutVariables,
                    "secret": .withoutVariables, "app_secret": .withoutVariables, "verify_token": .withoutVariables,
                    "access_token": .withoutVariables, "phone_number_id": .withoutVariables,
                    "signing_secret": .withoutVariables, "bot_token": .withoutVariables, "app_token": .withoutVariables,
                ])
        ])

    private static let guardrail = fields(
        "type action message classifier entities names blocked_topics forbidden_topics allowed_topics blocked_patterns "
            + "forbidden_keywords max_chars max_characters max_tokens_per_turn max_cost_per_turn max_cost_per_session "
            + "max_tokens_per_session")
}
