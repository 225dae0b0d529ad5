package import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshRuns

/// An input for an agent, and what is expected of its run (docs/reference/evaluation.md). Its files travel beside it.
package struct EvaluationCase: Sendable {
    package static let fields = [
        "name", "input", "context", "history", "files", "expect", "recorded", "source", "note",
    ]

    var input: JSONValue
    var context: [String: JSONValue]
    var history: [ChatMessage] = []
    var expectations: Expectations
    /// Nil if the agent's tools execute.
    var recorded: [RecordedCall]?

    /// Also refuses a rule that has no effect, with which a run that is open goes on.
    package init(new json: JSONValue) throws(CaseMistake) {
        try self.init(json)
        guard let fault = self.expectations.schema?.faults.first else { return }
        throw CaseMistake("'schema' is invalid: \(fault.message)", at: ["expect", "schema"], hint: fault.hint)
    }

    package init(_ json: JSONValue) throws(CaseMistake) {
        guard json["apiVersion"] == nil else {
            throw CaseMistake("this is a definition, and not a case", at: [], hint: "a case has 'input' and 'expect'")
        }
        if let stray = json.object?.keys.first(where: Expectations.fields.contains) {
            throw CaseMistake("'\(stray)' belongs inside 'expect'", at: [stray])
        }
        let fields = try CaseFields(json, at: [], known: Self.fields)
        guard let input = json["input"] else { throw CaseMistake("the case lacks 'input'", at: []) }
        do { try json.object?.filter { $0.key != "files" }.checkSize() } catch {
            throw CaseMistake(error.message, at: [])
        }
        _ = try fields.text("name")
        guard let context = (fields["context"] ?? [:]).object else {
            throw CaseMistake("'context' must be an object", at: ["context"])
        }
        self.input = input
        self.context = context.dictionary
        self.expectations = try Expectations(fields["expect"] ?? [:])
        for (entry, path) in try fields.list("history") {
            let message = try CaseFields(entry, at: path, known: ["role", "content"])
            guard let role = try message.text("role").flatMap(ChatMessage.Role.init),
                [.user, .assistant].contains(role),
                let content = try message.text("content")
            else { throw CaseMistake("a message has 'content', and the 'role' user or assistant", at: path) }
            self.history.append(ChatMessage(role, content))
        }
        // In YAML, this is what remains when the last entry is removed.
        guard json["recorded"] != .null else {
            throw CaseMistake(
                "'recorded' has no value", at: ["recorded"],
                hint: "write [] so that no tool executes, or remove it so that all do")
        }
        guard fields["recorded"] != nil else { return }
        self.recorded = []
        for (entry, path) in try fields.list("recorded") { self.recorded?.append(try RecordedCall(entry, at: path)) }
    }
}

extension JSONObject {
    fileprivate func checkSize() throws(AgentError) { try JSONValue.object(self).checkSize(as: "the case") }
}

/// What is wrong with a case.
package struct CaseMistake: Error {
    package var message: String
    /// The keys and indexes that lead to the value.
    package var path: [String]
    package var hint: String

    package init(_ message: String, at path: [String], hint: String = "") {
        self.message = message
        self.path = path
        self.hint = hint
    }
}

/// An object of a case that has only known keys. A null counts as absent.
package struct CaseFields {
    private let object: JSONObject
    private let path: [String]

    package init(_ json: JSONValue, at path: [String], known: [String]) throws(CaseMistake) {
        let subject = path.first.map { path.count == 1 ? "'\($0)'" : "an entry of '\($0)'" } ?? "the case"
        let keys = "the keys are \(known.joined(separator: ", "))"
        guard let object = json.object else { throw CaseMistake("\(subject) must be an object", at: path, hint: keys) }
        if let key = object.keys.first(where: { !known.contains($0) }) {
            throw CaseMistake(
                "\(subject) has an unknown key '\(key.prefix(64))'", at: path + [key],
                hint: nearest(to: key, among: known).map { "did you mean '\($0)'?" } ?? keys)
        }
        self.object = object
        self.path = path
    }

    subscript(key: String) -> JSONValue? { self.object[key] == .null ? nil : self.object[key] }

    /// A number counts as its digits.
    package func text(_ key: String) throws(CaseMistake) -> String? {
        guard let value = self[key] else { return nil }
        guard value.array == nil, value.object == nil else {
            throw CaseMistake("'\(key)' must be a text", at: self.path + [key])
        }
        return value.text
    }

    /// One text or a list of them, none of them empty.
    func texts(_ key: String) throws(CaseMistake) -> [String] {
        let values = self[key].map { $0.array ?? [$0] } ?? []
        guard values.allSatisfy({ $0.array == nil && $0.object == nil && $0 != .null && $0 != "" }) else {
            throw CaseMistake("'\(key)' must be a text that is not empty, or a list of them", at: self.path + [key])
        }
        return values.map(\.text)
    }

    package func list(_ key: String) throws(CaseMistake) -> [(JSONValue, path: [String])] {
        guard let entries = (self[key] ?? []).array else {
            throw CaseMistake("'\(key)' must be a list", at: self.path + [key])
        }
        return entries.enumerated().map { ($1, self.path + [key, String($0)]) }
    }
}
