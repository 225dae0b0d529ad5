internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors

/// The values of `gen_ai.provider.name` in OpenTelemetry's conventions. Backends look up prices by them.
enum ProviderName {
    private static let byHost: KeyValuePairs = [
        "*.openai.azure.com": "azure.ai.openai", "bedrock*.amazonaws.com": "aws.bedrock",
        "bedrock*.api.aws": "aws.bedrock", "*aiplatform.googleapis.com": "gcp.vertex_ai",
        "generativelanguage.googleapis.com": "gcp.gemini", "api.anthropic.com": "anthropic", "api.cohere.*": "cohere",
        "api.deepseek.com": "deepseek", "api.groq.com": "groq", "api.mistral.ai": "mistral_ai",
        "api.perplexity.ai": "perplexity", "api.x.ai": "x_ai",
    ]
    private static let byProvider = [
        "azure": "azure.ai.openai", "azure_openai": "azure.ai.openai", "openai_compat": "openai",
        "openai_responses": "openai",
    ]

    /// The host decides first, since many services offer the API of another.
    static func translate(in span: inout Span) {
        guard let provider = span.attributes["meshnode.model.provider"]?.string else { return }
        let host = span.attributes["server.address"]?.string?.lowercased() ?? ""
        let name = self.byHost.first { Caller.matches(host, $0.key) }?.value ?? self.byProvider[provider] ?? provider
        span.attributes["gen_ai.provider.name"] = .string(name)
    }
}
