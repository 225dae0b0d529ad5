public import MeshAPI

/// A text with the variables, conditions, loops and filters of Jinja. Values are data: they are never parsed again.
public struct Template: Sendable {
    enum Node: Sendable {
        case text(String)
        case output(TemplateExpression)
        case assignment(String, TemplateExpression)
        case condition([(test: TemplateExpression, body: [Node])], otherwise: [Node])
        case loop(
            names: [String], over: TemplateExpression, filter: TemplateExpression?, body: [Node], otherwise: [Node])
    }

    public let source: String
    private let nodes: [Node]

    public init(parsing source: String) throws(TemplateSyntaxError) {
        var parser = TemplateParser(source)
        self.source = source
        self.nodes = try parser.template()
    }

    /// A template that renders the value of one expression as JSON. Keys of its mappings need no quotes.
    public init(jsonOf source: String) throws(TemplateSyntaxError) {
        let value = try TemplateExpression(parsing: source, hasBareKeys: true)
        self.source = source
        self.nodes = [.output(TemplateExpression(.call(.toJSON, value, [nil])))]
    }

    public func render(_ variables: [String: JSONValue], sortsMappings: Bool = false) throws(AgentError) -> String {
        var renderer = TemplateRenderer(variables: variables, sortsMappings: sortsMappings)
        try renderer.render(self.nodes)
        return renderer.output
    }

    /// Nil if the text, or any value in it, is empty.
    package func renderWhole(_ variables: [String: JSONValue]) throws(AgentError) -> String? {
        var renderer = TemplateRenderer(variables: variables)
        try renderer.render(self.nodes)
        return renderer.hasGap || renderer.output.isEmpty ? nil : renderer.output
    }

    /// The names of all variables that it may read, also those that it defines itself.
    package var variables: Set<String> { Self.variables(of: self.nodes) }

    private static func variables(of nodes: [Node]) -> Set<String> {
        nodes.reduce(into: []) { names, node in
            switch node {
            case .text: break
            case .output(let expression), .assignment(_, let expression): names.formUnion(expression.variables)
            case .condition(let branches, let otherwise):
                for branch in branches { names.formUnion(branch.test.variables) }
                names.formUnion(Self.variables(of: branches.flatMap(\.body) + otherwise))
            case .loop(_, let source, let filter, let body, let otherwise):
                names.formUnion(source.variables.union(filter?.variables ?? []))
                names.formUnion(Self.variables(of: body + otherwise))
            }
        }
    }

    /// The variables that it reads before its first statement, which may define others.
    package var leadingVariables: Set<String> {
        var names: Set<String> = []
        for node in self.nodes {
            switch node {
            case .text: break
            case .output(let expression): names.formUnion(expression.variables)
            default: return names
            }
        }
        return names
    }
}

extension Template: Decodable {
    public init(from decoder: any Decoder) throws {
        let source = try decoder.singleValueContainer().decode(String.self)
        do { try self.init(parsing: source) } catch { throw error.located(in: decoder) }
    }
}

/// A mistake in a template or an expression. Line and column count from 1, within its text.
public struct TemplateSyntaxError: Error, Hashable, Sendable {
    public var message: String
    public var hint: String
    public var line: Int
    public var column: Int

    /// The error with its position in the file, given the decoder of the template's text.
    public func located(in decoder: any Decoder) -> DocumentError {
        guard let place = (decoder as? DocumentDecoder)?.document.place(ofLine: self.line, column: self.column) else {
            return decoder.error(
                "has a syntax error at its line \(self.line), column \(self.column): \(self.message)", hint: self.hint)
        }
        var error = decoder.error("has a syntax error: \(self.message)", hint: self.hint)
        error.place = place
        return error
    }
}

extension AgentError {
    static func template(_ message: String) -> AgentError {
        AgentError(
            .templateFailed, "cannot render the template: \(message)",
            hint: "correct the template, or the values that it is given")
    }
}
