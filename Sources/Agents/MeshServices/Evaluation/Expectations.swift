internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// The `expect` of a case.
package struct Expectations: Sendable {
    package static let fields = ["contains", "equals", "matches", "schema", "tools", "judge", "similar"]
    private static let quotedLengthMax = 200
    private static let shownViolationsMax = 8

    private var contains: [String]
    private var equals: JSONValue?
    private var matches: [BoundedRegex] = []
    private(set) var schema: JSONSchema?
    /// Empty if no tool may be called.
    private var tools: [String]?
    private var criteria: [String]
    private var similar: String?

    init(_ json: JSONValue) throws(CaseMistake) {
        let fields = try CaseFields(json, at: ["expect"], known: Self.fields)
        if let empty = json.object?.first(where: { $0.value == .null && $0.key != "equals" })?.key {
            throw CaseMistake("'\(empty)' has no value", at: ["expect", empty], hint: "give it one, or remove it")
        }
        (self.contains, self.criteria) = (try fields.texts("contains"), try fields.texts("judge"))
        self.equals = json["equals"]
        self.similar = fields["similar"]?.text
        if fields["tools"] != nil { self.tools = try fields.texts("tools") }
        for pattern in try fields.texts("matches") {
            do { self.matches.append(try BoundedRegex(pattern, isUnicode: true)) } catch {
                throw CaseMistake(
                    "'matches' has the invalid pattern \(Self.quoted(.string(pattern))): \(error)",
                    at: ["expect", "matches"], hint: "use 'contains' for plain text")
            }
        }
        guard let schema = fields["schema"] else { return }
        do { self.schema = try JSONSchema(schema) } catch {
            throw CaseMistake("'schema' is invalid: \(error.message)", at: ["expect", "schema"], hint: error.hint)
        }
    }

    var needsJudge: Bool { !self.criteria.isEmpty }

    /// What a model must decide about the output, each with its name in a failure.
    func criteria(for output: JSONValue) -> [(name: String, text: String)] {
        let own = self.criteria.map { ("the judge rejects \(Self.quoted(.string($0)))", $0) }
        guard let similar = self.similar, !Self.isEqual(output, to: .string(similar)) else { return own }
        let text = "The answer states the same facts and decisions as this reference, in any words: \(similar)"
        return own + [("the output is not similar to \(Self.quoted(.string(similar)))", text)]
    }

    /// All but those that need a judge.
    func failures(of output: JSONValue, calling calls: RunCalls) -> [String] {
        let text = output.text
        var failures = self.contains.filter { !text.mentions($0) }.map {
            "the output lacks \(Self.quoted(.string($0)))"
        }
        if let expected = self.equals, !Self.isEqual(output, to: expected) {
            failures.append("the output is not \(Self.quoted(expected))")
        }
        for regex in self.matches {
            var allowance = BoundedRegex.Allowance()
            let pattern = Self.quoted(.string(regex.pattern))
            do {
                guard try regex.firstMatch(in: text, within: &allowance) == nil else { continue }
                failures.append("the output does not match \(pattern)")
            } catch { failures.append("the pattern \(pattern) takes too long on this output; simplify it") }
        }
        if let schema = self.schema, !schema.violations(in: output).isEmpty {
            let violations = schema.violations(in: output.parsed ?? output)
            failures += violations.prefix(Self.shownViolationsMax).map { "the output breaks the schema: \($0)" }
        }
        guard let tools = self.tools else { return failures }
        let called = calls.tools.isEmpty ? "none" : calls.tools.joined(separator: ", ")
        if tools.isEmpty, !calls.tools.isEmpty { failures.append("no tool was expected; it called \(called)") }
        return failures + tools.filter { !calls.names.contains($0) }.map { "\($0) was not called; it called \(called)" }
    }

    /// A spreadsheet has only text, and a model writes JSON as text.
    private static func isEqual(_ output: JSONValue, to expected: JSONValue) -> Bool {
        func trimmed(_ value: JSONValue) -> [Character]? {
            value.string.map { Array($0.drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace)) }
        }
        if let text = trimmed(output), text == trimmed(expected) { return true }
        return output.parsed ?? output == expected.parsed ?? expected
    }

    static func quoted(_ value: JSONValue) -> String {
        value.json.count > Self.quotedLengthMax ? value.json.prefix(Self.quotedLengthMax) + "..." : value.json
    }
}

extension JSONValue {
    /// The value that a text spells as JSON.
    var parsed: JSONValue? {
        let value = self.string.flatMap { try? JSON.decode(JSONValue.self, from: $0.utf8) }
        return value.flatMap { $0.depth <= AgentLimits.valueDepthMax ? $0 : nil }
    }

    /// The outermost objects that have this field, in order.
    func objects(with field: String) -> [JSONValue] {
        self[field] != nil ? [self] : (self.array ?? self.object?.values ?? []).flatMap { $0.objects(with: field) }
    }
}
