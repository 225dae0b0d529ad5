/// The files of `meshnode new project`.
struct ProjectTemplate {
    static let environmentFile = ".env"
    static let ignoreFile = ".gitignore"

    /// The agent's name.
    let name: String

    var files: [(name: String, text: String)] {
        ["agent.py", "test_agent.py"].map { ($0, BundledTemplate.plainFile($0, agent: self.name)) }
            + [(Self.environmentFile, Self.environment)]
    }

    static var environment: String {
        """
        # `meshnode dev` gives these variables to its nodes and workers, and restarts them when you save this file.
        OPENAI_API_KEY=
        # OPENAI_BASE_URL=http://127.0.0.1:8000/v1
        # ANTHROPIC_API_KEY=
        # OLLAMA_BASE_URL=http://127.0.0.1:11434
        """
    }
}
