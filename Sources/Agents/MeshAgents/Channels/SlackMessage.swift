internal import MeshAPI
internal import MeshKnowledge
internal import MeshRuns

/// The content of a message that the bot posts.
struct SlackMessage {
    /// Slack allows 12,000 characters of Markdown in a message, and 3,000 in a section.
    private static let answerSplitter = MarkdownSplitter(size: 8_000, codeSize: 11_000)
    private static let sectionLengthMax = 2_500
    private static let sectionsMax = 4
    /// An update takes 4,000 bytes of `text`, and escaping makes up to five of one.
    private static let noticeBytesMax = 700
    /// These would notify everyone.
    private static let broadcasts = ["<!channel", "<!here", "<!everyone", "<!subteam"]

    /// For notifications. Slack finds the mentions of a message here.
    var text: String
    var blocks: [JSONValue]

    /// A long answer becomes several messages.
    static func answer(_ text: String) -> [SlackMessage] {
        let chunks = self.answerSplitter.parts(of: text)
        return (chunks.isEmpty ? ["(no answer)"] : chunks).map { chunk in
            let quiet = self.broadcasts.reduce(chunk) { $0.replacing($1, with: "<\u{200B}" + $1.dropFirst()) }
            return SlackMessage(text: self.escaped(chunk), blocks: [["type": "markdown", "text": .string(quiet)]])
        }
    }

    static func notice(_ text: String) -> SlackMessage {
        SlackMessage(text: self.escaped(text), blocks: [self.section(text)])
    }

    /// With `outcome`, which is in Slack's markup, the question is closed.
    static func question(_ question: Question, of run: String, outcome: String? = nil) -> SlackMessage {
        let parts = Chunker(size: self.sectionLengthMax).chunks(of: question.prompt)
        var message = SlackMessage(
            text: self.escaped(String(decoding: question.prompt.utf8.prefix(self.noticeBytesMax), as: UTF8.self)),
            blocks: parts.prefix(self.sectionsMax).map(self.section))
        let isAnswerable = (question.isForEndUser == true || !question.slackApprovers.isEmpty) && self.fits(question)
        let note =
            outcome
            ?? (!isAnswerable
                ? "This is answered in the dashboard, or with `meshnode runs resume \(run.prefix(12))`."
                : question.takesButtons ? nil : "Reply in this thread to answer.")
        if let note {
            message.blocks.append(["type": "context", "elements": [["type": "mrkdwn", "text": .string(note)]]])
            return message
        }
        let buttons = [("approve", "Approve", "primary"), ("reject", "Reject", "danger")].map {
            action, title, style -> JSONValue in
            [
                "type": "button", "action_id": .string(action), "style": .string(style),
                "text": ["type": "plain_text", "text": .string(title)], "value": .string("\(run) \(question.id)"),
            ]
        }
        message.blocks.append(["type": "actions", "elements": .array(buttons)])
        return message
    }

    /// Nobody should approve what they cannot read.
    static func fits(_ question: Question) -> Bool {
        Chunker(size: self.sectionLengthMax).chunks(of: question.prompt).count <= self.sectionsMax
    }

    static func escaped(_ text: String) -> String {
        text.replacing(exactly: "&", with: "&amp;").replacing(exactly: "<", with: "&lt;").replacing(
            exactly: ">", with: "&gt;")
    }

    private static func section(_ text: String) -> JSONValue {
        ["type": "section", "text": ["type": "plain_text", "text": .string(text), "emoji": false]]
    }
}

extension Question {
    var takesButtons: Bool { self.schema["type"] == "boolean" }
}
