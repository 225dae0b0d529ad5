/// What a run has recalled before its pattern starts. `Prompt` shows it to the model.
package struct Recall: Sendable {
    @TaskLocal package static var current = Recall()

    package var semantic: [Passage] = []
    /// The oldest first.
    package var episodes: [Episode] = []
    package var knowledge: [Passage] = []

    package init() {}

    package var knowledgeText: String {
        self.knowledge.map { "[\($0.source)]\n\($0.content)" }.joined(separator: "\n\n")
    }

    /// What the model gets after the history, without what the template of the system prompt places itself.
    package func text(besides template: String) -> String {
        let memories = self.semantic.map { "- \($0.content)" }
        let events = self.episodes.map {
            "- \($0.time), \($0.type): \($0.input.prefix(300)) -> \($0.output.prefix(300))"
        }
        let sections = [
            ("memory.semantic", "From earlier conversations:", memories.joined(separator: "\n")),
            ("memory.episodic", "Recent requests and their results:", events.joined(separator: "\n")),
            ("knowledge", "Passages that may help, each after its source:", self.knowledgeText),
        ]
        return sections.compactMap { variable, title, text in
            text.isEmpty || Self.template(template, places: variable) ? nil : "\(title)\n\(text)"
        }.joined(separator: "\n\n")
    }

    package static func template(_ source: String, places variable: String) -> Bool {
        source.split(separator: "{", omittingEmptySubsequences: false).dropFirst().contains { tag in
            tag.contains("}") && tag.prefix { $0 != "}" }.contains(variable)
        }
    }
}
