internal import MeshAPI
package import MeshRuns

/// Leaves the oldest rounds out of a model's requests, and says what they were. A stored format, like `JournalEntry`.
///
/// A cut includes all earlier ones, so only the latest counts.
package struct Cut: Codable, Sendable {
    /// One tool call that the cut covers.
    package struct Line: Codable, Sendable {
        package var id: String?
        var text: String
        /// The call was approved, or is marked `once`.
        package var isEffect: Bool?
        /// The call has loaded this skill, so the line stays.
        package var skill: String?

        private enum CodingKeys: String, CodingKey { case id, text, isEffect, skill }
    }

    /// The first exchange that it stands for. A window that begins at another one cannot use it.
    package var floor: Int
    /// The first message from which on all are shown.
    package var end: Place
    /// From this exchange on, questions and answers are shown also before `end`.
    package var talkStart: Int
    package var summary = ""
    package var index: [Line] = []
    /// How many calls have left the index.
    var unlisted = 0
    /// Limits each result of the round at `end`, if that round is too large as a whole.
    package var resultBytesMax: Int?

    package init(
        floor: Int, end: Place, talkStart: Int, summary: String = "", index: [Line] = [], unlisted: Int = 0,
        resultBytesMax: Int? = nil
    ) {
        self.floor = floor
        self.end = end
        self.talkStart = talkStart
        self.summary = summary
        self.index = index
        self.unlisted = unlisted
        self.resultBytesMax = resultBytesMax
    }

    private enum CodingKeys: String, CodingKey { case floor, end, talkStart, summary, index, unlisted, resultBytesMax }

    package func precedes(_ other: Cut) -> Bool { (self.end, self.talkStart) < (other.end, other.talkStart) }

    /// It only lists the effects of the exchanges before a window.
    var coversNothing: Bool { self.end <= Place(exchange: self.floor, message: 0) }

    /// What the model gets in place of the rounds. Nil if there is nothing to say.
    func message(withSummary: Bool, offersRecall: Bool) -> ChatMessage? {
        var parts = withSummary && !self.summary.isEmpty ? ["Summary:\n" + self.summary] : []
        if !self.index.isEmpty {
            let rest = self.unlisted > 0 ? ", without \(self.unlisted) earlier ones" : ""
            parts.append("Tool calls that were made\(rest):\n" + self.index.map(\.text).joined(separator: "\n"))
        }
        guard !parts.isEmpty else { return nil }
        let recall = offersRecall ? " The tool \(ToolDescription.recall.name) finds and reads them." : ""
        let title = "[Older messages of this conversation are left out, to save room.\(recall)]"
        return ChatMessage(.user, ([title] + parts).joined(separator: "\n\n"))
    }
}

extension ToolCall {
    package static let skillTool = "skill"

    /// The name of the skill whose instructions it asks for.
    var skill: String? {
        guard self.name == Self.skillTool, let given = try? JSON.decode(JSONValue.self, from: self.arguments.utf8),
            given["file"]?.string ?? "" == ""
        else { return nil }
        return given["name"]?.string.map { String($0.prefix(64)) }
    }

    /// The call and the start of its result, in one line of a list. An effect has more of its result.
    package func line(withResult result: String, isEffect: Bool = false) -> String {
        func short(_ text: String, _ count: Int) -> String {
            let start = text.start(bytes: count)
            let words = start.split(whereSeparator: \.isWhitespace).joined(separator: " ")
            return start.utf8.count < text.utf8.count ? words + "…" : words
        }
        let outcome = isEffect ? short(result.abridgedEffect, .max) : short(result, 100)
        return "- \(short(self.name, 64)) \(short(self.arguments, 100)) -> \(outcome)"
    }
}

extension String {
    /// The text between two UTF-8 offsets. An offset inside a character stands for the start of that character.
    package func slice(bytes range: Range<Int>) -> String {
        func index(_ offset: Int) -> String.Index {
            var index = self.utf8.index(self.startIndex, offsetBy: Swift.min(Swift.max(0, offset), self.utf8.count))
            while index < self.endIndex, UTF8.isContinuation(self.utf8[index]) {
                index = self.utf8.index(before: index)
            }
            return index
        }
        return String(self.unicodeScalars[index(range.lowerBound)..<index(range.upperBound)])
    }

    package func start(bytes count: Int) -> String { self.slice(bytes: 0..<Swift.max(0, count)) }

    /// The start and the end of a text that has more than `bytesMax`. `gap` gets the offset of what is left out.
    package func shortened(to bytesMax: Int, gap: (Int) -> String) -> String {
        guard case let count = self.utf8.count, count > bytesMax else { return self }
        let head = self.start(bytes: bytesMax * 3 / 4)
        let short = head + gap(head.utf8.count) + self.slice(bytes: count - bytesMax / 4..<count)
        return short.utf8.count < count ? short : self
    }
}

extension ToolDescription {
    /// The tool that reads what a cut leaves out. `RecallTool` executes it.
    package static let recall = ToolDescription(
        name: "recall",
        description:
            "Finds older messages and tool results that are left out. Give query to search, or id to read one.",
        parameters: [
            "type": "object",
            "properties": [
                "query": ["type": "string", "description": "Words that occur in it."], "id": ["type": "string"],
                "offset": ["type": "integer"],
            ],
        ])
}
