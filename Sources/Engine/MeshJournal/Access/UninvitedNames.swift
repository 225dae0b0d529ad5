package import MeshAPI
package import MeshDocuments
internal import MeshRuns

/// The names in the input of a browser's run that its agent's input schema does not have. They set no variable of a
/// prompt, neither in that run nor in one below it. A stored format, like `JournalEntry`.
package struct UninvitedNames: Codable, Equatable, Sendable {
    /// Further names for the child that this task starts: those that a model has made up for it.
    @TaskLocal package static var ofChild: Set<String> = []

    private static let bytesMax = 1_024

    /// Nil if there were too many to keep. Then every name counts.
    private var names: [String]? = []

    private enum CodingKeys: String, CodingKey { case names }

    init() {}

    package init(in input: JSONValue, beside schema: JSONSchema?) { self.add(Self.names(in: input, beside: schema)) }

    fileprivate static func names(in value: JSONValue, beside schema: JSONSchema?) -> Set<String> {
        guard let schema = schema ?? (try? JSONSchema([:])) else { preconditionFailure("the empty schema is valid") }
        return schema.undeclaredNames(in: value)
    }

    mutating func add(_ others: Set<String>) {
        guard let known = self.names else { return }
        // No variable has punctuation in its name.
        let possible = others.filter { $0.allSatisfy { !$0.isASCII || $0.isLetter || $0.isNumber || $0 == "_" } }
        let all = possible.union(known)
        self.names = all.reduce(0) { $0 + $1.utf8.count + 1 } <= Self.bytesMax ? all.sorted() : nil
    }

    package func contains(_ name: String) -> Bool { self.names?.contains(name) ?? true }
}

extension RunRequest {
    /// For a child that has inherited its caller's tags. A token may also have answered the caller's questions.
    package mutating func addUninvitedNames(below caller: RunHistory) {
        var answered: Set<String> = []
        for question in caller.asked.values where question.isForEndUser == true && question.run == caller.id {
            guard let answer = caller.steps[question.step]?.end?.result?.value["input"] else { continue }
            answered.formUnion(UninvitedNames.names(in: answer, beside: try? JSONSchema(question.schema)))
        }
        if !answered.isEmpty, self.tags?.uninvited == nil {
            self.tags = self.tags ?? RunTags()
            self.tags?.uninvited = UninvitedNames()
        }
        self.tags?.uninvited?.add(answered.union(UninvitedNames.ofChild))
    }
}
