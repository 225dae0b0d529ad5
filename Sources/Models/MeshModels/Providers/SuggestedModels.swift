/// The models that the defaults, the templates and the manual name. `scripts/check_models.py` finds any other name in them.
///
/// Providers retire models, so compare each name with its source before a release.
public enum SuggestedModels {
    /// Source: developers.openai.com/api/docs/deprecations, and `ChatModel` in OpenAI's Python SDK.
    public static let openAI = "gpt-6-luna"
    /// The same source.
    static let openAILarge = "gpt-6.2-sol"
    /// Source: `EmbeddingModel` in OpenAI's Python SDK.
    static let openAIEmbeddings = "text-embedding-3-small"
    /// Source: `Model` in Anthropic's Python SDK.
    static let anthropic = "claude-sonnet-5"
    /// Source: ai.google.dev/gemini-api/docs/deprecations.
    static let gemini = "gemini-3.8-flash"
    /// Source: the models that Ollama recommends for agents, in its `cmd/launch/models.go`.
    public static let ollama = "qwen3.5:4b"
    /// Stored vectors fit only the model that made them, so this default must not change.
    static let ollamaEmbeddings = "nomic-embed-text"

    // A definition without `model` relies on its server having these names, so they stay.
    static let ollamaDefault = "llama3"
    static let compatibleDefault = "gpt-4o-mini"
}
