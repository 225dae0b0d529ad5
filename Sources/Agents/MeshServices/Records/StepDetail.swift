package import MeshAPI
package import MeshJournal
package import MeshRuns

/// A step with its input and output, as the API shows it. In JSON the fields of `step` stand beside the others.
package struct StepDetail: Sendable {
    /// One request to a model, or one execution of a worker's step.
    package struct Try: Codable, Sendable {
        @Nullable package var model: String?
        @Nullable package var provider: String?
        /// The key of its step. Each try of a durable retry is a step.
        @Nullable package var step: String?
        package var started: String
        @Nullable package var ended: String?
        @Nullable package var error: AgentError?
    }

    package var step: StepView
    /// The value of `after` for a page that begins with it.
    package var cursor: String?
    package var input = JSONValue.null
    package var output = JSONValue.null
    /// Only of a step that has an input of its own, and has also asked a model.
    package var request: JSONValue?
    /// The one that answered.
    package var model: String?
    package var provider: String?
    package var tries: [Try] = []
    package var sources: [RunSource] = []
    /// Why something is missing or changed.
    package var notes: [String] = []
    /// False if the agent has turned recording off.
    package var isRecorded = true
    /// Guardrails have changed or withheld a value.
    package var isRedacted = false
    /// The caller may not read its input and output. In JSON only a note says so.
    package var isWithheld = false
}

extension StepDetail: Codable {
    private enum CodingKeys: String, CodingKey {
        case input, output, request, model, provider, tries, sources, notes, recorded, redacted, preview, cursor
    }

    package init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        self.init(step: try StepView(from: decoder))
        self.input = try fields.decodeIfPresent(JSONValue.self, forKey: .input) ?? .null
        self.output = try fields.decodeIfPresent(JSONValue.self, forKey: .output) ?? .null
        self.request = try fields.decodeIfPresent(JSONValue.self, forKey: .request)
        self.model = try fields.decodeIfPresent(String.self, forKey: .model)
        self.provider = try fields.decodeIfPresent(String.self, forKey: .provider)
        self.tries = try fields.decode([Try].self, forKey: .tries)
        self.sources = try fields.decode([RunSource].self, forKey: .sources)
        self.notes = try fields.decode([String].self, forKey: .notes)
        self.isRecorded = try fields.decode(Bool.self, forKey: .recorded)
        self.isRedacted = try fields.decodeIfPresent(Bool.self, forKey: .redacted) ?? false
    }

    package func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        try self.step.encode(to: encoder)
        try fields.encode(self.input, forKey: .input)
        try fields.encode(self.output, forKey: .output)
        try fields.encodeIfPresent(self.request, forKey: .request)
        try fields.encode(self.model, forKey: .model)
        try fields.encode(self.provider, forKey: .provider)
        try fields.encode(self.tries, forKey: .tries)
        try fields.encode(self.sources, forKey: .sources)
        try fields.encode(self.notes, forKey: .notes)
        try fields.encode(self.isRecorded, forKey: .recorded)
        try fields.encodeIfPresent(self.cursor, forKey: .cursor)
        try fields.encodeIfPresent(self.preview, forKey: .preview)
        if self.isRedacted { try fields.encode(true, forKey: .redacted) }
    }
}

/// Consecutive steps of a run, without their requests to models.
package struct StepList: Codable, Sendable {
    package var steps: [StepDetail]
    /// Where the next page begins.
    @Nullable package var next: String?

    package init(steps: [StepDetail], next: String?) {
        self.steps = steps
        self._next = Nullable(wrappedValue: next)
    }
}
