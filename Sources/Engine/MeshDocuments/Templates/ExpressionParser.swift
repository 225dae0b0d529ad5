internal import MeshAPI

/// Parses the tokens of one tag, with Jinja's operator precedence.
struct ExpressionParser {
    private typealias Node = TemplateExpression

    private static let depthMax = 32
    private static let comparisons = ["==", "!=", "<", "<=", ">", ">=", "in"]
    /// From the loosest to the tightest.
    private static let arithmetic = [["+", "-"], ["~"], ["*", "/", "//", "%"]]
    private static let constants: [String: JSONValue] = [
        "true": true, "True": true, "false": false, "False": false, "none": .null, "None": .null,
    ]

    private var tokens: ArraySlice<TemplateScanner.Token>
    private let scanner: TemplateScanner
    private let hasBareKeys: Bool
    private var depth = 0

    /// The last token is `.end`, and is never consumed.
    init(_ tokens: [TemplateScanner.Token], in scanner: TemplateScanner, hasBareKeys: Bool = false) {
        self.tokens = tokens[...]
        self.scanner = scanner
        self.hasBareKeys = hasBareKeys
    }

    private var next: TemplateScanner.Token { self.tokens[self.tokens.startIndex] }

    mutating func expression() throws(TemplateSyntaxError) -> TemplateExpression {
        self.depth += 1
        defer { self.depth -= 1 }
        guard self.depth <= Self.depthMax else {
            throw self.scanner.error("the expression is nested deeper than \(Self.depthMax)", at: self.next.offset)
        }
        let value = try self.disjunction()
        guard self.take("if") else { return value }
        let test = try self.disjunction()
        return Node(.conditional(test, then: value, otherwise: self.take("else") ? try self.expression() : nil))
    }

    mutating func disjunction() throws(TemplateSyntaxError) -> TemplateExpression {
        var left = try self.conjunction()
        while self.take("or") { left = Node(.binary("or", left, try self.conjunction())) }
        return left
    }

    private mutating func conjunction() throws(TemplateSyntaxError) -> Node {
        var left = try self.comparison()
        while self.take("and") { left = Node(.binary("and", left, try self.comparison())) }
        return left
    }

    /// `a < b < c` means `a < b and b < c`.
    private mutating func comparison() throws(TemplateSyntaxError) -> Node {
        if self.take("not") { return Node(.not(try self.comparison())) }
        var left = try self.operation(level: 0)
        var result: Node?
        while true {
            let isNegated = self.take("not")
            if isNegated { try self.expect("in") }
            guard let symbol = isNegated ? "in" : self.take(oneOf: Self.comparisons) else { return result ?? left }
            let right = try self.operation(level: 0)
            let test = isNegated ? Node(.not(Node(.binary(symbol, left, right)))) : Node(.binary(symbol, left, right))
            result = result.map { Node(.binary("and", $0, test)) } ?? test
            left = right
        }
    }

    private mutating func operation(level: Int) throws(TemplateSyntaxError) -> Node {
        guard level < Self.arithmetic.count else { return try self.filtered() }
        var left = try self.operation(level: level + 1)
        while let symbol = self.take(oneOf: Self.arithmetic[level]) {
            left = Node(.binary(symbol, left, try self.operation(level: level + 1)))
        }
        return left
    }

    private mutating func filtered() throws(TemplateSyntaxError) -> Node {
        var value = try self.signed()
        while true {
            if self.take("|") {
                value = try self.call(.filter, on: value)
            } else if self.take("is") {
                value = self.take("not") ? Node(.not(try self.call(.test, on: value))) : try self.call(.test, on: value)
            } else {
                return value
            }
        }
    }

    private mutating func signed() throws(TemplateSyntaxError) -> Node {
        if let sign = self.take(oneOf: ["-", "+"]) { return Node(.call(.sign(sign), try self.signed(), [])) }
        var value = try self.primary()
        while true {
            if self.take(".") {
                if case .literal(.integer(let index)) = self.next.kind {
                    self.tokens.removeFirst()
                    value = Node(.member(value, Node(.literal(.integer(index)))))
                } else if self.isSecond("(") {
                    value = try self.call(.method, on: value)
                } else {
                    value = Node(.member(value, Node(.literal(.string(try self.name())))))
                }
            } else if self.take("[") {
                let start = self.next.kind == .word(":") ? nil : try self.expression()
                if self.take(":") {
                    value = Node(
                        .slice(value, from: start, to: self.next.kind == .word("]") ? nil : try self.expression()))
                } else if let start {
                    value = Node(.member(value, start))
                }
                try self.expect("]")
            } else {
                return value
            }
        }
    }

    private mutating func primary() throws(TemplateSyntaxError) -> Node {
        // It fails only when it is evaluated, since a stored definition must load.
        if self.take(TemplateScanner.namedCharacter) {
            let refusal = TemplateFunction { _, _ in throw AgentError.template("write \\u and a number in place of \\N")
            }
            return Node(.call(refusal, Node(.literal(.null)), []))
        }
        if case .literal(let value) = self.next.kind {
            self.tokens.removeFirst()
            return Node(.literal(value))
        }
        if let bracket = self.take(oneOf: ["(", "["]) {
            var elements: [Node] = []
            while try self.continues(until: bracket == "(" ? ")" : "]", isFirst: elements.isEmpty) {
                elements.append(try self.expression())
                if bracket == "(", elements.count == 1, self.take(")") { return elements[0] }
            }
            return Node(.list(elements, isTuple: bracket == "("))
        }
        if self.take("{") {
            var members: [(key: Node, value: Node)] = []
            while try self.continues(until: "}", isFirst: members.isEmpty) {
                var key = try self.expression()
                if self.hasBareKeys, case .variable(let name) = key.form { key = Node(.literal(.string(name))) }
                try self.expect(":")
                members.append((key, try self.expression()))
            }
            return Node(.mapping(members))
        }
        if self.isSecond("(") { return try self.call(.function, on: Node(.literal(.null))) }
        let name = try self.name(expected: "a value")
        return Node(Self.constants[name].map { .literal($0) } ?? .variable(name))
    }

    /// A name and its arguments, both checked against the known functions.
    private mutating func call(_ kind: TemplateFunction.Kind, on value: Node) throws(TemplateSyntaxError) -> Node {
        let offset = self.next.offset
        let name = try self.name()
        guard let function = TemplateFunction.all[kind]?[name] else {
            throw self.scanner.error(
                "unknown \(kind) '\(name.prefix(64))'", at: offset,
                hint: suggestion(for: name, among: TemplateFunction.all[kind]?.keys.sorted() ?? []))
        }
        var arguments: [Int: Node] = [:]
        let hasParentheses = self.take("(")
        while hasParentheses, try self.continues(until: ")", isFirst: arguments.isEmpty) {
            let start = self.next.offset
            var index: Int? = arguments.count
            if self.isSecond("=") {
                index = function.parameters.firstIndex(of: try self.name())
                try self.expect("=")
            }
            guard let index, index < function.parameters.count, function.parameters[index] != "*",
                arguments[index] == nil
            else {
                let names = function.parameters.joined(separator: ", ").replacing("*,", with: "or by name")
                let known = names.isEmpty ? "no arguments" : names
                throw self.scanner.error("unexpected argument of '\(name)'", at: start, hint: "it takes \(known)")
            }
            arguments[index] = try self.expression()
        }
        // A test's only argument needs no parentheses: `n is divisibleby 3`.
        if kind == .test, !hasParentheses, function.required == 1 { arguments[0] = try self.signed() }
        if let missing = (0..<function.required).first(where: { arguments[$0] == nil }) {
            throw self.scanner.error("'\(name)' needs the argument '\(function.parameters[missing])'", at: offset)
        }
        return Node(.call(function, value, function.parameters.indices.map { arguments[$0] }))
    }

    /// Whether a comma-separated list has another element. Consumes the comma, or the closing bracket.
    private mutating func continues(until bracket: String, isFirst: Bool) throws(TemplateSyntaxError) -> Bool {
        if isFirst || self.take(",") { return !self.take(bracket) }
        try self.expect(bracket)
        return false
    }

    mutating func name(expected: String = "a name") throws(TemplateSyntaxError) -> String {
        guard case .word(let word) = self.next.kind, word.first == "_" || word.first?.isLetter == true else {
            throw self.unexpected(expected)
        }
        self.tokens.removeFirst()
        return word
    }

    mutating func take(_ word: String) -> Bool { self.take(oneOf: [word]) != nil }

    private mutating func take(oneOf words: [String]) -> String? {
        guard case .word(let word) = self.next.kind, words.contains(word) else { return nil }
        self.tokens.removeFirst()
        return word
    }

    private func isSecond(_ word: String) -> Bool { self.tokens.dropFirst().first?.kind == .word(word) }

    mutating func expect(_ word: String) throws(TemplateSyntaxError) {
        guard self.take(word) else { throw self.unexpected("'\(word)'") }
    }

    func expectEnd() throws(TemplateSyntaxError) {
        guard self.next.kind == .end else { throw self.unexpected("the end of the tag") }
    }

    private func unexpected(_ expected: String) -> TemplateSyntaxError {
        let found =
            switch self.next.kind {
            case .word(let word): "'\(word.prefix(64))'"
            case .literal(let value): String(value.json.prefix(64))
            case .end: "the end of the tag"
            }
        return self.scanner.error("expected \(expected), found \(found)", at: self.next.offset)
    }
}
