public import MeshAPI

/// A Jinja expression, such as `output.score > 7 and not urgent`.
public struct TemplateExpression: Sendable {
    indirect enum Form: Sendable {
        case literal(JSONValue)
        case variable(String)
        case list([TemplateExpression])
        case mapping([(key: TemplateExpression, value: TemplateExpression)])
        case member(TemplateExpression, TemplateExpression)
        case slice(TemplateExpression, from: TemplateExpression?, to: TemplateExpression?)
        case not(TemplateExpression)
        case binary(String, TemplateExpression, TemplateExpression)
        case conditional(TemplateExpression, then: TemplateExpression, otherwise: TemplateExpression?)
        /// A function, its subject, and an argument or nil for each of its parameters.
        case call(TemplateFunction, TemplateExpression, [TemplateExpression?])
    }

    let form: Form

    init(_ form: Form) { self.form = form }

    /// Parses an expression without the surrounding braces. With `hasBareKeys`, `{a: 1}` means `{'a': 1}`.
    public init(parsing source: String, hasBareKeys: Bool = false) throws(TemplateSyntaxError) {
        var scanner = TemplateScanner(source)
        var parser = ExpressionParser(try scanner.tokens(until: nil), in: scanner, hasBareKeys: hasBareKeys)
        self = try parser.expression()
        try parser.expectEnd()
    }

    /// Nil if the value is undefined.
    public func evaluate(_ variables: [String: JSONValue]) throws(AgentError) -> JSONValue? {
        var renderer = TemplateRenderer(variables: variables)
        return try renderer.value(of: self)
    }

    /// Whether the value counts as true in a condition.
    public func holds(for variables: [String: JSONValue]) throws(AgentError) -> Bool {
        try self.evaluate(variables).isTruthy
    }
}
