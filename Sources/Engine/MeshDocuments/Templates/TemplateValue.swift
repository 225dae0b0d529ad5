internal import MeshAPI

/// A value in a template. It behaves as in Python.
enum TemplateValue: Sendable {
    typealias Member = (key: TemplateValue, value: TemplateValue)

    /// What values are compared by. `true`, `1` and `1.0` have the same.
    enum Identity: Hashable {
        case undefined
        case scalar(JSONValue)
        case sequence([Identity], isTuple: Bool)
        case mapping([Identity: Identity])
    }

    case undefined
    /// A scalar, or a given list or mapping, which is not copied.
    case json(JSONValue)
    case list([TemplateValue])
    case tuple([TemplateValue])
    /// In the order in which it is written. Its keys are distinct, and need not be strings.
    case mapping([Member])

    static func string(_ text: some StringProtocol) -> Self { .json(.string(String(text))) }
    static func bool(_ flag: Bool) -> Self { .json(.bool(flag)) }
    static func integer(_ number: Int) -> Self { .json(.integer(number)) }

    var given: JSONValue? { if case .json(let value) = self { value } else { nil } }
    var string: String? { self.given?.string }
    /// A Boolean is 0 or 1.
    var number: JSONValue? { self.given?.bool.map { $0 ? 1 : 0 } ?? (self.given?.double == nil ? nil : self.given) }
    var isUndefined: Bool { if case .undefined = self { true } else { false } }
    var isTuple: Bool { if case .tuple = self { true } else { false } }
    var isMapping: Bool { if case .mapping = self { true } else { self.given?.object != nil } }
    /// Undefined or null. Either counts as empty where a text, a list or a mapping is needed.
    var isMissing: Bool { self.isUndefined || self.given == .null }
    var rendered: String { self.isUndefined ? "" : self.string ?? self.pythonLiteral }

    var kindName: String {
        self.given?.typeName ?? (self.isUndefined ? "an undefined value" : self.isMapping ? "object" : "array")
    }

    var isTruthy: Bool { self.number.map { $0.double != 0 } ?? self.string.map { !$0.isEmpty } ?? (self.size ?? 0 > 0) }

    /// Nil unless it is a list, a tuple or a mapping.
    var size: Int? {
        switch self {
        case .undefined: nil
        case .json(let value): value.array?.count ?? value.object?.count
        case .list(let elements), .tuple(let elements): elements.count
        case .mapping(let members): members.count
        }
    }

    /// Nil unless it is a list or a tuple.
    var elements: [TemplateValue]? {
        switch self {
        case .list(let elements), .tuple(let elements): elements
        default: self.given?.array?.map(Self.json)
        }
    }

    var members: [Member]? {
        if case .mapping(let members) = self { return members }
        return self.given?.object?.map { (.string($0.key), .json($0.value)) }
    }

    var identity: Identity {
        if let elements { return .sequence(elements.map(\.identity), isTuple: self.isTuple) }
        if let members { return .mapping(Dictionary(members.map { ($0.key.identity, $0.value.identity) }) { $1 }) }
        return (self.number ?? self.given).map(Identity.scalar) ?? .undefined
    }

    /// What a loop visits.
    func items() throws(AgentError) -> [TemplateValue] {
        if let text = self.string { return text.unicodeScalars.map { .string(String($0)) } }
        guard let items = self.isMissing ? [] : self.elements ?? self.members?.map(\.key) else {
            throw .template("\(self.kindName) has no items")
        }
        return items
    }

    func pairs() throws(AgentError) -> [Member] {
        guard let members = self.isMissing ? [] : self.members else {
            throw .template("\(self.kindName) is not a mapping")
        }
        return members
    }

    /// For the methods of strings, which also take a number.
    func text() throws(AgentError) -> String {
        guard self.string != nil || self.number != nil else { throw .template("\(self.kindName) is not a string") }
        return self.rendered
    }

    func whole() throws(AgentError) -> Int {
        guard let number = self.number?.integer else {
            throw .template("\(self.kindName) is not an integer of 64 bits")
        }
        return number
    }

    /// The value of exactly this key.
    func value(of key: TemplateValue) -> TemplateValue? {
        guard case .mapping(let members) = self else { return key.string.flatMap { self.given?[$0] }.map(Self.json) }
        let wanted = key.identity
        return members.first { $0.key.identity == wanted }?.value
    }

    /// JSON has only strings as keys, so an integer and the key that spells it find each other. Nil if there is none.
    func member(_ key: TemplateValue) -> TemplateValue? {
        if self.isMapping {
            let number = key.string.flatMap { text in Int(text).flatMap { String($0) == text ? $0 : nil } }
            let other = number.map(Self.integer) ?? key.given?.integer.map { .string(String($0)) }
            return self.value(of: key) ?? other.flatMap(self.value)
        }
        func element<Element>(of elements: [Element]) -> Element? {
            guard let index = key.number?.integer else { return nil }
            let position = index < 0 ? index + elements.count : index
            return elements.indices.contains(position) ? elements[position] : nil
        }
        if let elements = self.given?.array { return element(of: elements).map(Self.json) }
        return element(of: (try? self.items()) ?? [])
    }

    /// The value at a dotted path such as `address.city`.
    func attribute(_ path: TemplateValue?) -> TemplateValue {
        guard let path, path.given != .null else { return self }
        let keys = path.string?.parts(separatedBy: ".").map { key in
            UInt32(key).map { Self.integer(Int($0)) } ?? .string(key)
        }
        return (keys ?? [path]).reduce(self) { $0.member($1) ?? .undefined }
    }

    func slice(from start: Int?, to end: Int?) throws(AgentError) -> TemplateValue {
        func cut<Element>(_ elements: [Element]) -> [Element] {
            let clamp = { (index: Int) in index < 0 ? max(0, index + elements.count) : index }
            return Array(elements.prefix(clamp(end ?? .max)).dropFirst(clamp(start ?? 0)))
        }
        if let text = self.string { return .string(String(scalars: cut(Array(text.unicodeScalars)))) }
        if let elements { return self.isTuple ? .tuple(cut(elements)) : .list(cut(elements)) }
        guard self.isMissing else { throw .template("cannot slice \(self.kindName)") }
        return .undefined
    }

    /// An undefined value becomes null. A written mapping is sorted, as by Jinja's `tojson`.
    ///
    /// A flow may print the result into the input of a step, so the digests of open runs depend on that order.
    func exported() throws(AgentError) -> JSONValue {
        if let given { return given }
        if let elements { return .array(try elements.map { element throws(AgentError) in try element.exported() }) }
        guard let members else { return .null }
        var named: [(key: String, value: TemplateValue)] = []
        for (key, value) in members {
            guard let scalar = key.given else {
                throw .template("\(key.kindName) cannot be a key in JSON")
            }
            named.append((scalar.double == nil ? scalar.text : key.rendered, value))
        }
        var object = JSONObject()
        for (name, value) in named.sorted(by: { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }) {
            guard object[name] == nil else { throw .template("the key '\(name.prefix(64))' appears twice in JSON") }
            object[name] = try value.exported()
        }
        return .object(object)
    }

    /// What Python's `repr` gives, except that characters which are not printable stay as they are.
    fileprivate var pythonLiteral: String {
        if let members {
            return "{" + members.map { $0.key.pythonLiteral + ": " + $0.value.pythonLiteral }.joined(separator: ", ")
                + "}"
        }
        if let elements {
            let text = elements.map(\.pythonLiteral).joined(separator: ", ")
            return self.isTuple ? "(\(text)\(elements.count == 1 ? "," : ""))" : "[\(text)]"
        }
        switch self.given {
        case nil: return "Undefined"
        case .bool(let value): return value ? "True" : "False"
        case .string(let text):
            let quote: Unicode.Scalar = text.includes("'") && !text.includes("\"") ? "\"" : "'"
            let escapes = ["\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t", quote: "\\\(quote)"]
            return "\(quote)\(text.unicodeScalars.map { escapes[$0] ?? String($0) }.joined())\(quote)"
        case let value?:
            guard let number = value.double else { return "None" }
            if value.typeName == "integer" { return value.json }
            // Swift begins to write an exponent earlier than Python.
            return 0x1p53..<1e16 ~= abs(number) ? "\(Int(number)).0" : String(number)
        }
    }
}

extension JSONValue {
    /// JSON laid out as by Python's `json.dumps`.
    func spacedJSON(indent: String? = nil, level: Int = 0) throws(AgentError) -> String {
        let children: [(label: String, value: JSONValue)]
        switch self {
        case .array(let elements): children = elements.map { ("", $0) }
        case .object(let members):
            children = members.map { (JSONValue.string($0.key).json + ": ", $0.value) }
        case .integer, .number, .numeral: return TemplateValue.json(self).pythonLiteral
        default: return self.json
        }
        try TemplateRenderer.requireSize((indent?.utf8.count ?? 0) * level)
        let newline = { (level: Int) in indent.map { "\n" + String(repeating: $0, count: level) } }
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

extension String {
    init(scalars: some Sequence<Unicode.Scalar>) { self.init(UnicodeScalarView(scalars)) }
}

extension Unicode.Scalar {
    /// Python's white space includes four separators of ASCII.
    var isSpace: Bool { self.properties.isWhitespace || 0x1C...0x1F ~= self.value }
}
