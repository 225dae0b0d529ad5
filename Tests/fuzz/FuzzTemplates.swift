import MeshAPI

@testable import MeshDocuments

/// Templates, expressions and schemas. The first line is the source, and the rest is the JSON that it is applied to.
@Sendable func fuzzTemplates(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    let kind = input.byte() % 8
    let lines = input.texts(2)
    let value = (try? JSON.decode(JSONValue.self, from: lines[1].utf8)) ?? .string(lines[1])
    let variables = sampleVariables.merging(["x": value]) { $1 }
    switch kind {
    case 0, 1: template(lines[0], variables)
    case 2: template(lines.joined(separator: "\n"), variables)
    case 3, 4, 5: expression(lines[0], variables)
    case 6: pattern(lines[0], subject: lines[1])
    default: schema(lines[0], value)
    }
}

private let sampleVariables: [String: JSONValue] = [
    "i": .integer(.min), "j": .integer(.max), "f": .number(1e308), "s": "Σa\u{301} b\r\n", "l": [1, "a", [.null]],
    "m": ["a": 1, "b": ["c": true]],
]

private func template(_ source: String, _ variables: [String: JSONValue]) {
    do {
        let template = try Template(parsing: source)
        require(template.leadingVariables.isSubset(of: template.variables), "a variable is not listed")
        guard let text = try? template.render(variables) else { return }
        require(text.utf8.count <= TemplateRenderer.bytesMax, "a template has made \(text.utf8.count) bytes")
        require((try? template.render(variables)) == text, "a replay would get another text")
    } catch {
        require(error.line >= 1 && error.column >= 1, "\(error) has no place")
    }
}

private func expression(_ source: String, _ variables: [String: JSONValue]) {
    if let json = try? Template(jsonOf: source).render(variables) {
        require((try? JSON.decode(JSONValue.self, from: json.utf8)) != nil, "\(json) is not JSON")
    }
    guard let expression = try? TemplateExpression(parsing: source) else { return }
    _ = try? expression.evaluate(variables, sortsMappings: true)
    guard let holds = try? expression.holdsStrictly(for: variables) else { return }
    require((try? expression.holds(for: variables)) == holds, "a strict evaluation has another result")
}

private func pattern(_ source: String, subject: String) {
    var allowance = BoundedRegex.Allowance()
    _ = try? SchemaPattern.regex(source)?.firstMatch(in: subject, within: &allowance)
}

private func schema(_ source: String, _ value: JSONValue) {
    guard let schema = try? JSONSchema(JSON.decode(JSONValue.self, from: source.utf8)) else { return }
    _ = schema.faults
    _ = schema.violations(in: value)
}
