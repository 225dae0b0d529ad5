package import MeshAPI

// These types are stored in journals: fields may be added, as optionals, and never renamed.

/// A question of a run to a person.
public struct Question: Codable, Sendable {
    /// Names the question in an answer.
    public var id: String
    /// The text for the person.
    public var prompt: String
    /// The JSON Schema of the answer.
    package var schema: JSONValue
    /// The run that asks. Its ancestors show the question too.
    public var run: String
    /// The agent of that run.
    public var agent: String
    /// The key of the step that waits for the answer.
    public var step: String
    /// When the question expires, in RFC 3339.
    @Nullable public var deadline: String?
    /// Only if the question names who may answer; see ``Approvers``.
    public var approvers: [String]?
    /// Only if the run's owner may not answer.
    public var excludesOwner: Bool?
    /// Only if the run's end user may answer.
    public var isForEndUser: Bool?

    private enum CodingKeys: String, CodingKey {
        case id, prompt, schema, run, agent, step, deadline, approvers
        case excludesOwner = "exclude_owner"
        case isForEndUser = "end_user"
    }

    package init(
        id: String, prompt: String, schema: JSONValue, run: String, agent: String, step: String, deadline: String?
    ) {
        self.id = id
        self.prompt = prompt
        self.schema = schema
        self.run = run
        self.agent = agent
        self.step = step
        self.deadline = deadline
    }

    private static let acceptedKey = "x-accepted"

    /// The stored schema of a question that shows one schema and enforces another.
    static func schema(_ shown: JSONValue, accepting accepted: JSONValue?) -> JSONValue {
        guard let accepted, var members = shown.object else { return shown }
        members[self.acceptedKey] = accepted
        return .object(members)
    }

    /// What an answer must match, given a question's stored schema.
    package static func enforced(of schema: JSONValue) -> JSONValue { schema[self.acceptedKey] ?? schema }

    /// The question with the schema that its code has declared, and nothing else.
    package var shown: Question {
        guard var members = self.schema.object, members.removeValue(forKey: Self.acceptedKey) != nil else {
            return self
        }
        var shown = self
        shown.schema = .object(members)
        return shown
    }

    /// The answer that a person means by a line of text.
    @_disfavoredOverload
    package func input(from text: String) -> JSONValue {
        if self.schema["type"] == "string" { return .string(text) }
        let word = text.lowercased().filter { !$0.isWhitespace }
        if self.schema["type"] == "boolean" {
            if ["y", "yes", "true", "approve"].contains(word) { return true }
            if ["n", "no", "false", "reject"].contains(word) { return false }
        }
        return (try? JSON.decode(from: text.utf8)) ?? .string(text)
    }
}

/// What a person answered. It is the result of the question's step.
public struct Answer: Codable, Sendable {
    /// The answer itself.
    package var input: JSONValue
    /// Who answered, in the caller's words.
    @Nullable public var by: String?
    /// A remark that came with the answer.
    @Nullable public var comment: String?
    /// The API key that answered, `jwt:` with a subject, or `node:admin`. The node sets it.
    public package(set) var credential: String?

    /// Creates an answer.
    @_disfavoredOverload
    package init(_ input: JSONValue, by: String? = nil, comment: String? = nil) {
        self.input = input
        self.by = by
        self.comment = comment
    }
}
