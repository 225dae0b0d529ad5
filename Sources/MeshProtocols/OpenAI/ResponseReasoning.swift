internal import MeshAPI

/// The item of a response that shows what the model has thought before its answer.
struct ResponseReasoning: Sendable {
    enum Form: Sendable {
        /// For a client that has asked for a summary, and shows nothing else. It gets the whole text.
        case summary
        case content
    }

    typealias Event = (type: String, members: JSONObject)

    static let idPrefix = "rs_"

    let form: Form
    let id: String
    var text = ""

    func item(status: String) -> JSONValue {
        var item: JSONObject = ["type": "reasoning", "id": .string(self.id), "summary": [], "status": .string(status)]
        item[self.form == .summary ? "summary" : "content"] = .array(self.text.isEmpty ? [] : [self.part])
        return .object(item)
    }

    /// The events that precede the first text.
    var opening: [Event] {
        [
            ("response.output_item.added", ["output_index": 0, "item": self.item(status: "in_progress")]),
            self.event(self.partEvent + ".added", "part", self.part),
        ]
    }

    func delta(_ text: String) -> Event { self.event(self.textEvent + ".delta", "delta", .string(text)) }

    var closing: [Event] {
        [
            self.event(self.textEvent + ".done", "text", .string(self.text)),
            self.event(self.partEvent + ".done", "part", self.part),
            ("response.output_item.done", ["output_index": 0, "item": self.item(status: "completed")]),
        ]
    }

    private var part: JSONValue {
        ["type": self.form == .summary ? "summary_text" : "reasoning_text", "text": .string(self.text)]
    }

    private var partEvent: String {
        self.form == .summary ? "response.reasoning_summary_part" : "response.content_part"
    }

    private var textEvent: String {
        self.form == .summary ? "response.reasoning_summary_text" : "response.reasoning_text"
    }

    private func event(_ type: String, _ name: String, _ value: JSONValue) -> Event {
        var members: JSONObject = ["item_id": .string(self.id), "output_index": 0]
        members[self.form == .summary ? "summary_index" : "content_index"] = 0
        members[name] = value
        return (type, members)
    }
}
