internal import MeshAPI
package import MeshDocuments

/// Who may answer a question. It is stored in journals.
public struct Approvers: Codable, Hashable, Sendable {
    private static let namesMax = 32

    /// Patterns for the names of API keys, and for `jwt:` with a subject; `*` matches any text. Nil allows all.
    public var names: [String]?
    /// The credential that started the run may not answer, even if it is named.
    public var excludesOwner: Bool
    /// True if the run's end user may answer too: in a chat, with a browser's token or in Slack. Otherwise nil.
    public private(set) var endUser: Bool?

    private enum CodingKeys: String, CodingKey { case names, excludesOwner, endUser }

    /// Creates the rule of a question.
    public init(names: [String]? = nil, excludesOwner: Bool = false, endUser: Bool = false) {
        self.endUser = endUser ? true : nil
        self.names = names
        self.excludesOwner = excludesOwner
    }

    /// What is wrong with `names`, as a predicate.
    package var problem: String? {
        guard let names = self.names,
            !(1...Self.namesMax ~= names.count) || names.contains(where: { !(1...256 ~= $0.utf8.count) })
        else { return nil }
        return "must list 1 to \(Self.namesMax) names of API keys or JWT subjects, of up to 256 bytes each"
    }
}

extension FieldReader {
    /// The fields `approvers`, `exclude_owner` and `end_user`. Nil if they change nothing.
    package func approvers() throws -> Approvers? {
        let rule = Approvers(
            names: try self.optional("approvers"), excludesOwner: try self.optional("exclude_owner") ?? false,
            endUser: try self.newer("end_user") { try self.optional("end_user") } ?? false)
        if let problem = rule.problem { throw self.error("approvers", problem) }
        return rule == Approvers() ? nil : rule
    }
}
