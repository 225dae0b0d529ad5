public import MeshAPI

/// A Jinja expression, such as `output.score > 7 and not urgent`.
public struct TemplateExpression: Sendable {
    indirect enum Form: Sendable {
        case literal(JSONValue)
        case variable(String)
        case list([TemplateExpression], isTuple: Bool)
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
    public func evaluate(_ variables: [String: JSONValue], sortsMappings: Bool = false) throws(AgentError) -> JSONValue?
    {
        var renderer = TemplateRenderer(variables: variables, sortsMappings: sortsMappings)
        let value = try renderer.value(of: self)
        return value.isUndefined ? nil : try value.exported()
    }

    /// The names of the variables that it reads.
    package var variables: Set<String> {
        let parts: [TemplateExpression?]
        switch self.form {
        case .variable(let name): return [name]
        case .literal: parts = []
        case .list(let elements, _): parts = elements
        case .mapping(let members): parts = members.flatMap { [$0.key, $0.value] }
        case .not(let operand): parts = [operand]
        case .member(let left, let right), .binary(_, let left, let right): parts = [left, right]
        case .slice(let subject, let from, let to): parts = [subject, from, to]
        case .conditional(let condition, let then, let otherwise): parts = [condition, then, otherwise]
        case .call(_, let subject, let arguments): parts = [subject] + arguments
        }
        return parts.reduce(into: []) { $0.formUnion($1?.variables ?? []) }
    }

    /// Whether the value counts as true in a condition.
    public func holds(for variables: [String: JSONValue], sortsMappings: Bool = false) throws(AgentError) -> Bool {
        var renderer = TemplateRenderer(variables: variables, sortsMappings: sortsMappings)
        return try renderer.value(of: self).isTruthy
    }

    /// Like `holds`, but throws where a value cannot be converted, or is compared with one of another type.
    package func holdsStrictly(for variables: [String: JSONValue]) throws(AgentError) -> Bool {
        var renderer = TemplateRenderer(variables: variables)
        renderer.isStrict = true
        return try renderer.value(of: self).isTruthy
    }

    /// The expression with other texts in place of its literal ones.
    package func replacingTexts(_ change: (String) -> String) -> TemplateExpression {
        self.replacingForms { form in
            guard case .literal(.string(let text)) = form else { return form }
            return .literal(.string(change(text)))
        }
    }

    /// The expression in which `in` and `endswith` see `directory` before the variable or member `name`, where they
    /// look for a literal text that begins with a slash.
    package func searching(_ name: String, below directory: String) -> TemplateExpression {
        func whole(_ subject: TemplateExpression, for part: TemplateExpression?) -> TemplateExpression {
            guard part?.beginsWithSlash == true, subject.isValue(of: name) else { return subject }
            return TemplateExpression(.binary("~", TemplateExpression(.literal(.string(directory))), subject))
        }
        return self.replacingForms { form in
            switch form {
            case .binary("in", let part, let subject): .binary("in", part, whole(subject, for: part))
            case .call(let function, let subject, let arguments) where function.parameters == ["suffix"]:
                .call(function, whole(subject, for: arguments[0]), arguments)
            default: form
            }
        }
    }

    /// A literal text, or one of several.
    private var beginsWithSlash: Bool {
        switch self.form {
        case .literal(.string(let text)): text.utf8.starts(with: "/".utf8) && text != "/"
        case .list(let elements, _): elements.contains(where: \.beginsWithSlash)
        default: false
        }
    }

    /// Also through functions without arguments, such as `lower`.
    private func isValue(of name: String) -> Bool {
        switch self.form {
        case .variable(let own): return own == name
        case .member(_, let key):
            guard case .literal(.string(let own)) = key.form else { return false }
            return own == name
        case .call(_, let subject, let arguments):
            return arguments.allSatisfy { $0 == nil } && subject.isValue(of: name)
        default: return false
        }
    }

    /// Inner parts come first.
    private func replacingForms(_ change: (Form) -> Form) -> TemplateExpression {
        func changed(_ part: TemplateExpression) -> TemplateExpression { part.replacingForms(change) }
        let form: Form =
            switch self.form {
            case .literal, .variable: self.form
            case .list(let elements, let isTuple): .list(elements.map(changed), isTuple: isTuple)
            case .mapping(let members): .mapping(members.map { (changed($0.key), changed($0.value)) })
            case .member(let base, let key): .member(changed(base), changed(key))
            case .slice(let base, let from, let to): .slice(changed(base), from: from, to: to)
            case .not(let operand): .not(changed(operand))
            case .binary(let symbol, let left, let right): .binary(symbol, changed(left), changed(right))
            case .conditional(let test, let then, let otherwise):
                .conditional(changed(test), then: changed(then), otherwise: otherwise.map(changed))
            case .call(let function, let subject, let arguments):
                .call(function, changed(subject), arguments.map { $0.map(changed) })
            }
        return TemplateExpression(change(form))
    }
}
