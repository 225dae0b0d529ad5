internal import MeshAPI
internal import MeshDocuments

/// The `push` of a rule: the branches that git may update. A star stands for any text, also with slashes.
struct PushPatterns: Sendable {
    private static let countMax = 16
    private static let variable = "session_id"

    /// Those that apply now.
    private(set) var patterns: [String] = []
    /// Those that name the session. They allow nothing until they are bound to one.
    private(set) var templates: [Template] = []

    /// Nil unless it is the name of a branch, which has no star.
    init?(only branch: String) {
        guard PushCommands.isBranchName(branch) else { return nil }
        self.patterns = [branch]
    }

    init(in fields: FieldReader) throws {
        guard let value = try fields.optional("push", as: JSONValue.self), value != false else { return }
        let invalid = fields.error(
            "push", "must be a pattern of branches, or a list of up to \(Self.countMax)",
            hint: "write it like \"agent/*\" or \"agent/{{ session_id }}\", without refs/heads/")
        let texts = (value.array ?? [value]).map { $0.string ?? "" }
        guard texts.count <= Self.countMax else { throw invalid }
        for text in texts {
            guard text.contains("{{") || text.contains("{%") else {
                guard Self.isPattern(text) else { throw invalid }
                self.patterns.append(text)
                continue
            }
            let template = try Self.template(text, in: fields)
            guard Self.pattern(of: template, in: "session") != nil else { throw invalid }
            self.templates.append(template)
        }
    }

    var isEmpty: Bool { self.patterns.isEmpty }

    mutating func bind(to session: String?) {
        self.patterns += self.templates.compactMap { Self.pattern(of: $0, in: session ?? "") }
    }

    func allows(_ branch: String) -> Bool { self.patterns.contains { Self.matches(branch, pattern: $0) } }

    private static func template(_ text: String, in fields: FieldReader) throws -> Template {
        let template: Template
        do { template = try Template(parsing: text) } catch {
            throw fields.error("push", "has an invalid template: \(error.message)", hint: error.hint)
        }
        if let other = template.variables.subtracting([Self.variable]).min() {
            throw fields.error(
                "push", "cannot use the variable '\(other.prefix(64))'", hint: "it sees only \(Self.variable)")
        }
        return template
    }

    /// A caller chooses the session's name, so neither a star in it nor its absence may widen the pattern.
    private static func pattern(of template: Template, in session: String) -> String? {
        guard !session.utf8.contains(UInt8(ascii: "*")),
            let text = try? template.renderWhole([Self.variable: .string(session)]), Self.isPattern(text)
        else { return nil }
        return text
    }

    private static func isPattern(_ text: String) -> Bool {
        PushCommands.isBranchName(text.replacing("*", with: "x")) && !text.hasPrefix("refs/")
    }

    private static func matches(_ branch: String, pattern: String) -> Bool {
        let pieces = Array(pattern.utf8).split(separator: UInt8(ascii: "*"), omittingEmptySubsequences: false)
        guard branch.utf8.starts(with: pieces[0]) else { return false }
        var rest = Array(branch.utf8).dropFirst(pieces[0].count)
        guard let last = pieces.dropFirst().last else { return rest.isEmpty }
        for piece in pieces.dropFirst().dropLast() where !piece.isEmpty {
            guard let found = rest.firstRange(of: piece) else { return false }
            rest = rest[found.upperBound...]
        }
        return rest.suffix(last.count) == last
    }
}
