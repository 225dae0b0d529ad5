internal import MeshAPI
internal import MeshDocuments

/// An expression in `requires_approval`. It sees each argument by its name, all as `arguments`, and the name as `tool`.
struct ApprovalCondition: Decodable, Sendable {
    private static let ownNames: Set = ["arguments", "tool"]

    private var expression: TemplateExpression

    init(from decoder: any Decoder) throws {
        let source = try decoder.singleValueContainer().decode(String.self)
        do { self.expression = try TemplateExpression(parsing: source) } catch { throw error.located(in: decoder) }
    }

    /// The names in it that none of these schemas of arguments has.
    func unknownNames(beside schemas: [JSONValue]) -> [String] {
        self.expression.variables.subtracting(Self.ownNames).filter { name in
            !schemas.contains { $0["properties"]?[name] != nil }
        }.sorted()
    }

    /// In doubt a person is asked: if the expression fails, or names an argument that none of the schemas has.
    func holds(for arguments: JSONValue, of tool: String, schemas: [JSONValue]) -> Bool {
        let given = arguments.object?.dictionary ?? [:]
        guard self.unknownNames(beside: schemas).allSatisfy({ given[$0] != nil }) else { return true }
        let variables = given.merging(["arguments": arguments, "tool": .string(tool)]) { $1 }
        return (try? self.expression.holds(for: variables)) ?? true
    }

    /// Also true if the result would depend on a guess about a value of an unexpected type.
    func mayHold(for arguments: [String: JSONValue], of tool: String) -> Bool {
        let variables = arguments.merging(["arguments": .object(arguments), "tool": .string(tool)]) { $1 }
        return (try? self.expression.holdsStrictly(for: variables)) ?? true
    }

    func reads(_ argument: String) -> Bool { !self.expression.variables.isDisjoint(with: [argument, "arguments"]) }

    /// The condition for paths that are relative to `directory`, which is empty or ends with a slash.
    ///
    /// It may name absolute ones, begin its own with `./`, and look for a name with the slash before it.
    func relative(to directory: String) -> ApprovalCondition {
        var condition = self
        condition.expression = self.expression.replacingTexts { text in
            guard text.utf8.count > 1 else { return text }
            let text = String(text.trimmingPrefix("./"))
            // Every such path begins with the directory, and with those above it.
            return directory.hasPrefix(text) ? "" : String(text.trimmingPrefix(directory))
        }.searching("path", below: directory.hasPrefix("/") ? directory : "/" + directory)
        return condition
    }
}
