internal import MeshAPI

/// How values behave in templates, which is how they behave in Python. Nil is Jinja's undefined.
extension JSONValue? {
    var isTruthy: Bool {
        switch self {
        case nil, .null?: false
        case .bool(let value): value
        case .integer(let value): value != 0
        case .number(let value): value != 0
        case .numeral(let number): number.double != 0
        case .string(let text): !text.isEmpty
        case .array(let elements): !elements.isEmpty
        case .object(let members): !members.isEmpty
        }
    }

    var rendered: String { self.map { $0.string ?? $0.pythonLiteral } ?? "" }
    var kindName: String { self?.typeName ?? "an undefined value" }

    /// What a loop visits. The keys of a mapping come in their order, and null has no items.
    func items() throws(AgentError) -> [JSONValue] {
        switch self {
        case nil, .null?: []
        case .array(let elements): elements
        case .object(let members): members.keys.map(JSONValue.string)
        case .string(let text): text.unicodeScalars.map { .string(String($0)) }
        default: throw .template("\(self.kindName) has no items")
        }
    }

    func member(_ key: JSONValue?) -> JSONValue? {
        if let members = self?.object { return key.flatMap { members[$0.plainText] } }
        guard let index = key?.integer, let items = try? self.items() else { return nil }
        let position = index < 0 ? index + items.count : index
        return items.indices.contains(position) ? items[position] : nil
    }

    /// The value at a dotted path such as `address.city`.
    func attribute(_ path: JSONValue?) -> JSONValue? {
        path.rendered.split(separator: ".").reduce(self) {
            $0.member(Int($1).map(JSONValue.integer) ?? .string(String($1)))
        }
    }

    func slice(from start: Int?, to end: Int?) -> JSONValue? {
        func cut<Element>(_ elements: [Element]) -> ArraySlice<Element> {
            let clamp = { (index: Int) in index < 0 ? Swift.max(0, index + elements.count) : index }
            return elements.prefix(clamp(end ?? .max)).dropFirst(clamp(start ?? 0))
        }
        if let text = self?.string { return .string(String(String.UnicodeScalarView(cut(Array(text.unicodeScalars))))) }
        return self?.array.map { .array(Array(cut($0))) }
    }
}

extension JSONValue {
    /// What Python's `repr` gives.
    fileprivate var pythonLiteral: String {
        switch self {
        case .null: return "None"
        case .bool(let value): return value ? "True" : "False"
        case .integer(let value): return String(value)
        case .number(let value): return String(value)
        case .numeral(let number): return number.isDigits ? number.text : String(number.double)
        case .string(let text):
            let quote: Unicode.Scalar = text.contains("'") && !text.contains("\"") ? "\"" : "'"
            let escapes = ["\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t", quote: "\\\(quote)"]
            return "\(quote)\(text.unicodeScalars.map { escapes[$0] ?? String($0) }.joined())\(quote)"
        case .array(let elements): return "[\(elements.map(\.pythonLiteral).joined(separator: ", "))]"
        case .object(let members):
            let pairs = members.map {
                "\(JSONValue.string($0.key).pythonLiteral): \($0.value.pythonLiteral)"
            }
            return "{\(pairs.joined(separator: ", "))}"
        }
    }

    /// JSON laid out as by Python's `json.dumps`.
    func spacedJSON(indent: Int?, level: Int = 0) throws(AgentError) -> String {
        let children: [(label: String, value: JSONValue)]
        switch self {
        case .array(let elements): children = elements.map { ("", $0) }
        case .object(let members):
            children = members.map { (JSONValue.string($0.key).json + ": ", $0.value) }
        case .integer, .number, .numeral: return self.pythonLiteral
        default: return self.json
        }
        let newline = { (level: Int) in indent.map { "\n" + String(repeating: " ", count: $0 * level) } }
        var text = ""
        for (label, value) in children {
            text += text.isEmpty ? newline(level + 1) ?? "" : "," + (newline(level + 1) ?? " ")
            text += label + (try value.spacedJSON(indent: indent, level: level + 1))
            try TemplateRenderer.requireSize(text.utf8.count)
        }
        if !text.isEmpty { text += newline(level) ?? "" }
        return self.array == nil ? "{\(text)}" : "[\(text)]"
    }
}

/// The binary operators other than `and` and `or`.
enum TemplateOperator {
    static func apply(_ symbol: String, _ left: JSONValue?, _ right: JSONValue?) throws(AgentError) -> JSONValue {
        switch (symbol, left?.integer.map(JSONValue.integer) ?? left, right?.integer.map(JSONValue.integer) ?? right) {
        case ("~", _, _): .string(left.rendered + right.rendered)
        case ("==", _, _), ("!=", _, _): .bool((left?.normalized == right?.normalized) == (symbol == "=="))
        case ("<", _, _): .bool(try self.isLess(left, right))
        case (">", _, _): .bool(try self.isLess(right, left))
        case ("<=", _, _): .bool(try !self.isLess(right, left))
        case (">=", _, _): .bool(try !self.isLess(left, right))
        case ("in", .string(let part), .string(let text)): .bool(part.isEmpty || text.contains(part))
        case ("in", _, _): .bool(try right.items().map(\.normalized).contains(left?.normalized ?? .number(.nan)))
        case ("+", .string(let first), .string(let second)): .string(first + second)
        case ("+", .array(let first), .array(let second)): .array(first + second)
        case ("*", .string(let text), .integer(let count)), ("*", .integer(let count), .string(let text)):
            try self.repeated(text, count: count)
        default: try self.arithmetic(symbol, left, right)
        }
    }

    static func isLess(_ left: JSONValue?, _ right: JSONValue?) throws(AgentError) -> Bool {
        if let first = left?.integer, let second = right?.integer { return first < second }
        if let first = left?.double, let second = right?.double { return first < second }
        if let first = left?.string, let second = right?.string { return first < second }
        throw .template("cannot compare \(left.kindName) with \(right.kindName)")
    }

    private static func repeated(_ text: String, count: Int) throws(AgentError) -> JSONValue {
        let count = min(max(0, count), TemplateRenderer.bytesMax + 1)
        try TemplateRenderer.requireSize(text.utf8.count * count)
        return .string(text.isEmpty ? "" : String(repeating: text, count: count))
    }

    private static func arithmetic(_ symbol: String, _ left: JSONValue?, _ right: JSONValue?) throws(AgentError)
        -> JSONValue
    {
        guard let first = left?.double, let second = right?.double else {
            throw .template("cannot apply '\(symbol)' to \(left.kindName) and \(right.kindName)")
        }
        if second == 0, ["/", "//", "%"].contains(symbol) { throw .template("division by zero") }
        if symbol != "/", let first = left?.integer.map({ Int128($0) }), let second = right?.integer.map({ Int128($0) })
        {
            let remainder = second == 0 ? 0 : (first % second + second) % second
            let result: Int128 =
                switch symbol {
                case "+": first + second
                case "-": first - second
                case "*": first * second
                case "//": (first - remainder) / second
                default: remainder
                }
            guard let value = Int(exactly: result) else { throw .template("a number is too large") }
            return .integer(value)
        }
        let result: Double =
            switch symbol {
            case "+": first + second
            case "-": first - second
            case "*": first * second
            case "/": first / second
            case "//": (first / second).rounded(.down)
            default: first - second * (first / second).rounded(.down)
            }
        guard result.isFinite else { throw .template("a number is too large") }
        return .number(result)
    }
}
