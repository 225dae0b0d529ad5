/// vLLM takes tools only if it is told the format in which the model writes its calls.
enum ToolParsers {
    /// Parts of a model's name, in lowercase, with the parser that vLLM's manual gives for them. The first match counts.
    private static let known: KeyValuePairs = [
        "hermes-": "hermes", "qwen3-coder": "qwen3_xml", "qwen3-": "hermes", "qwen2.5-": "hermes", "qwq-": "hermes",
        "llama-3.": "llama3_json", "llama-4-": "llama4_pythonic", "mistral": "mistral", "ministral": "mistral",
        "magistral": "mistral", "gpt-oss": "openai", "deepseek-v3.1": "deepseek_v31", "deepseek-v3-": "deepseek_v3",
        "kimi-k2": "kimi_k2", "glm-4.5": "glm45", "glm-4.6": "glm45", "glm-4.7": "glm47", "granite-4.": "granite4",
        "granite-3.": "granite", "olmo-3": "olmo3",
    ]

    /// `source` is a repository or a directory.
    static func parser(for source: String) -> String? {
        // In Hugging Face's cache, the name is not the last part of the path.
        source.lowercased().split(separator: "/").reversed().lazy.compactMap { part in
            self.known.first { part.contains($0.key) }?.value
        }.first
    }
}
