internal import MeshRuns

/// What a run has recalled before its pattern starts. `Prompt` shows it to the model.
struct Recall: Sendable {
    @TaskLocal static var current = Recall()

    /// The conversation that the summary does not cover. Nil for the other strategies.
    var history: [ChatMessage]?
    var summary = ""
    var semantic: [Passage] = []
    /// The oldest first.
    var episodes: [Episode] = []
    var knowledge: [Passage] = []

    var knowledgeText: String {
        self.knowledge.map { "[\($0.source)]\n\($0.content)" }.joined(separator: "\n\n")
    }

    /// Sections for the system prompt, without those that its template places itself.
    func sections(besides template: String) -> [String] {
        let tags = template.split(separator: "{", omittingEmptySubsequences: false).dropFirst().filter {
            $0.contains("}")
        }.map {
            $0.prefix { $0 != "}" }
        }
        let memories = self.semantic.map { "- \($0.content)" }
        let events = self.episodes.map {
            "- \($0.time), \($0.type): \($0.input.prefix(300)) -> \($0.output.prefix(300))"
        }
        let sections = [
            ("memory.conversation_summary", "Summary of the earlier conversation:", self.summary),
            ("memory.semantic", "From earlier conversations:", memories.joined(separator: "\n")),
            ("memory.episodic", "Recent requests and their results:", events.joined(separator: "\n")),
            ("knowledge", "Passages that may help, each after its source:", self.knowledgeText),
        ]
        return sections.compactMap { variable, title, text in
            text.isEmpty || tags.contains { $0.contains(variable) } ? nil : "\(title)\n\(text)"
        }
    }
}

extension [ChatMessage] {
    /// Each begins with a user's message. Summaries are left out.
    var exchanges: [[ChatMessage]] {
        self.reduce(into: []) { exchanges, message in
            if message.role == .user { exchanges.append([]) }
            if message.role != .system, !exchanges.isEmpty { exchanges[exchanges.count - 1].append(message) }
        }
    }

    /// The last whole exchanges that fit, at an estimated four bytes for each token.
    func last(tokens budget: Int) -> [ChatMessage] {
        var bytes = 0
        let kept = self.exchanges.reversed().prefix { exchange in
            for message in exchange {
                bytes += (message.toolCalls ?? []).reduce(message.content.utf8.count) { $0 + $1.arguments.utf8.count }
            }
            return bytes <= 4 * budget
        }
        return kept.reversed().flatMap(\.self)
    }
}
