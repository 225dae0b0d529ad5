package import MeshAPI
public import MeshDocuments

/// An expression of the template language or, if it contains `{{` or `{%`, a template that gives a string.
public struct FlowExpression: Sendable {
    private enum Form {
        case expression(TemplateExpression)
        case template(Template)
    }

    /// What it is evaluated with.
    package struct Scope: Sendable {
        let variables: [String: JSONValue]
        /// See `NodeRun.sortsMappings`.
        let sortsMappings: Bool

        package init(_ variables: [String: JSONValue], sortsMappings: Bool = false) {
            (self.variables, self.sortsMappings) = (variables, sortsMappings)
        }
    }

    /// The text that it was parsed from.
    public let source: String
    private let form: Form

    /// Parses an expression or a template.
    public init(parsing source: String) throws(TemplateSyntaxError) {
        if source.contains("{{") || source.contains("{%") {
            try self.init(text: source)
        } else {
            self.init(source, .expression(try TemplateExpression(parsing: source, hasBareKeys: true)))
        }
    }

    /// A template, also if it has no tags.
    public init(text source: String) throws(TemplateSyntaxError) {
        self.init(source, .template(try Template(parsing: source)))
    }

    private init(_ source: String, _ form: Form) {
        self.source = source
        self.form = form
    }

    package var isTemplate: Bool { if case .template = self.form { true } else { false } }

    /// A source from which `init(parsing:)` gives the same values.
    var taggedSource: String {
        self.isTemplate && !self.source.contains("{{") && !self.source.contains("{%")
            ? "{{ '' }}" + self.source : self.source
    }

    package func value(_ scope: Scope) throws(AgentError) -> JSONValue {
        do throws(AgentError) {
            switch self.form {
            case .expression(let expression):
                return try expression.evaluate(scope.variables, sortsMappings: scope.sortsMappings) ?? .null
            case .template(let template):
                return .string(try template.render(scope.variables, sortsMappings: scope.sortsMappings))
            }
        } catch { throw self.quoted(in: error) }
    }

    package func holds(_ scope: Scope) throws(AgentError) -> Bool {
        guard case .expression(let expression) = self.form else { return try self.value(scope).isYes }
        do { return try expression.holds(for: scope.variables, sortsMappings: scope.sortsMappings) } catch {
            throw self.quoted(in: error)
        }
    }

    private func quoted(in error: AgentError) -> AgentError {
        AgentError(error.code, "\(error.message), in: \(self.source.prefix(200))", hint: error.hint)
    }
}

extension FlowExpression: Hashable, Decodable {
    /// Compares the sources.
    public static func == (left: Self, right: Self) -> Bool { left.source == right.source }
    /// Hashes the source.
    public func hash(into hasher: inout Hasher) { hasher.combine(self.source) }

    /// Parses a string.
    public init(from decoder: any Decoder) throws {
        let source = try decoder.singleValueContainer().decode(String.self)
        do { try self.init(parsing: source) } catch { throw error.located(in: decoder) }
    }

    /// Decodes a template, also if it has no tags.
    package struct Text: Decodable {
        package let expression: FlowExpression

        package init(from decoder: any Decoder) throws {
            let template = try Template(from: decoder)
            self.expression = FlowExpression(template.source, .template(template))
        }
    }
}

extension JSONValue {
    /// The text in lower case, without white space and punctuation.
    var word: String { self.plainText.lowercased().filter { !$0.isWhitespace && !$0.isPunctuation } }
    var isYes: Bool { ["true", "yes", "1"].contains(self.word) }

    var kindName: String {
        switch self {
        case .null: "null"
        case .bool: "boolean"
        case .integer, .number, .numeral: "number"
        case .string: "string"
        case .array: "array"
        case .object: "object"
        }
    }
}
