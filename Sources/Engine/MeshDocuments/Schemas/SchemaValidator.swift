internal import MeshAPI

/// Checks one value against a well-formed schema, with bounded depth and work.
///
/// Nearly all values are valid, so it builds a pointer or a message only for a violation that it reports.
struct SchemaValidator {
    private enum Step {
        case index(Int)
        case name(String)

        var text: String {
            switch self {
            case .index(let index): "/\(index)"
            case .name(let name): "/" + name.unicodeScalars.flatMap { $0 == "~" ? "~0" : $0 == "/" ? "~1" : String($0) }
            }
        }
    }

    static let depthMax = 128
    private static let violationsMax = 20

    private let root: SchemaNode
    private var stepsLeft = 500_000
    private var depth = 0
    private var patterns: [String: BoundedRegex] = [:]
    private var allowance = BoundedRegex.Allowance()
    private var slowPattern: String?
    private var found: [String] = []
    /// The place of the value that is being checked.
    private var path: [Step] = []
    /// Whether only the number of violations matters, so that their texts stay empty.
    private var isCounting = false

    init(root: JSONValue) { self.root = SchemaNode(root.normalized) }

    mutating func violations(in value: JSONValue) -> [String] {
        self.check(value, self.root)
        if let pattern = self.slowPattern {
            return ["/: takes too many steps to check against \(pattern.prefix(256)) (pattern)"]
        }
        return self.stepsLeft < 0 ? ["/: is too large or too deeply nested to check against the schema"] : self.found
    }

    /// With `member`, the violation is at that member of the value.
    private mutating func report(_ text: @autoclosure () -> String, _ keyword: String, at member: String? = nil) {
        guard self.found.count < Self.violationsMax else { return }
        guard !self.isCounting else { return self.found.append("") }
        let pointer = self.path.map(\.text).joined() + (member.map { Step.name($0).text } ?? "")
        self.found.append("\(pointer.isEmpty ? "/" : pointer.prefix(256)): \(text().prefix(512)) (\(keyword))")
    }

    private mutating func violations(_ value: JSONValue, _ schema: SchemaNode, isCounting: Bool) -> [String] {
        let before = (self.found, self.isCounting)
        (self.found, self.isCounting) = ([], isCounting)
        defer { (self.found, self.isCounting) = before }
        self.check(value, schema)
        return self.found
    }

    private mutating func accepts(_ value: JSONValue, _ schema: SchemaNode) -> Bool {
        self.violations(value, schema, isCounting: true).isEmpty
    }

    private mutating func check(_ value: JSONValue, _ schema: SchemaNode, at step: Step) {
        self.path.append(step)
        self.check(value, schema)
        self.path.removeLast()
    }

    private mutating func check(_ value: JSONValue, _ schema: SchemaNode) {
        self.stepsLeft = self.depth < Self.depthMax ? self.stepsLeft - 1 : -1
        guard self.stepsLeft >= 0, self.found.count < Self.violationsMax else { return }
        self.depth += 1
        defer { self.depth -= 1 }
        if case .bool(false) = schema.json { return self.report("is not allowed", "false") }
        if case .null = value, schema.json["nullable"] == true { return }
        if let types = schema.types, !value.hasType(among: types) {
            return self.report("must be \(types.joined(separator: " or ")), not \(value.normalized.typeName)", "type")
        }
        let groups = schema.groups
        if groups.contains(.equality) { self.checkEquality(value.normalized, schema.json) }
        switch value {
        case .integer, .number, .numeral:
            if groups.contains(.number) { self.check(number: value.normalized, schema.json) }
        case .string(let text): if groups.contains(.string) { self.check(string: text, schema.json) }
        case .array(let elements): self.check(array: elements, schema)
        case .object(let members): self.check(object: members, schema)
        case .null, .bool: break
        }
        if let target = schema.reference.flatMap(self.root.target) { self.check(value, target) }
        if groups.contains(.combination) { self.checkCombinations(value, schema) }
    }

    private mutating func checkEquality(_ value: JSONValue, _ schema: JSONValue) {
        if let options = schema["enum"], options.array?.contains(value) == false {
            self.report("must be one of \(options.json)", "enum")
        }
        if let constant = schema["const"], constant != value { self.report("must be \(constant.json)", "const") }
    }

    private mutating func checkCombinations(_ value: JSONValue, _ schema: SchemaNode) {
        for part in schema["allOf"]?.elements ?? [] { self.check(value, part) }
        for keyword in ["anyOf", "oneOf"] {
            guard let options = schema[keyword]?.elements else { continue }
            let matching = options.count { self.accepts(value, $0) }
            if matching == 0 {
                let reasons =
                    self.isCounting ? [] : options.compactMap { self.violations(value, $0, isCounting: false).first }
                self.report("matches no alternative: \(reasons.joined(separator: "; "))", keyword)
            } else if keyword == "oneOf", matching > 1 {
                self.report("matches more than one alternative", keyword)
            }
        }
        if let excluded = schema["not"], self.accepts(value, excluded) {
            self.report("must not match \(excluded.json.json)", "not")
        }
        if let condition = schema["if"], let branch = schema[self.accepts(value, condition) ? "then" : "else"] {
            self.check(value, branch)
        }
    }

    private mutating func check(number value: JSONValue, _ schema: JSONValue) {
        let number = value.double ?? 0
        let bounds: [(keyword: String, words: String, holds: (JSONValue) -> Bool)] = [
            ("minimum", "at least", { !value.isBelow($0) }), ("maximum", "at most", { !$0.isBelow(value) }),
            ("exclusiveMinimum", "above", { $0.isBelow(value) }), ("exclusiveMaximum", "below", value.isBelow),
        ]
        for (keyword, words, holds) in bounds {
            guard let bound = schema[keyword], !holds(bound) else { continue }
            self.report("must be \(words) \(bound.json)", keyword)
        }
        guard let step = schema["multipleOf"] else { return }
        let quotient = number / (step.double ?? 1)
        // Decimal fractions are inexact: 0.3 / 0.1 is not quite 3.
        let isMultiple =
            if let whole = Int128(value.json), let divisor = Int128(step.json) {
                whole.isMultiple(of: divisor)
            } else {
                abs(quotient - quotient.rounded()) <= 4 * quotient.ulp
            }
        if !isMultiple { self.report("must be a multiple of \(step.json)", "multipleOf") }
    }

    private mutating func check(string text: String, _ schema: JSONValue) {
        self.check(count: text.unicodeScalars.count, of: "characters", "Length", schema)
        if let pattern = schema["pattern"]?.string, !self.matches(text, pattern) {
            self.report("must match \(pattern)", "pattern")
        }
    }

    private mutating func check(array elements: [JSONValue], _ schema: SchemaNode) {
        let isPlain = !schema.groups.contains(.array)
        if !isPlain { self.check(count: elements.count, of: "items", "Items", schema.json) }
        let prefix = isPlain ? [] : schema["prefixItems"]?.elements ?? []
        for (index, element) in elements.enumerated() {
            guard let item = index < prefix.count ? prefix[index] : schema.items else { break }
            self.check(element, item, at: .index(index))
        }
        guard !isPlain else { return }
        if schema.json["uniqueItems"] == true, Set(elements.map(\.normalized)).count < elements.count {
            self.report("must not have equal items", "uniqueItems")
        }
        if let wanted = schema["contains"], !elements.contains(where: { self.accepts($0, wanted) }) {
            self.report("must have an item that matches \(wanted.json.json)", "contains")
        }
    }

    private mutating func check(object members: JSONObject, _ schema: SchemaNode) {
        let isPlain = !schema.groups.contains(.object)
        if !isPlain { self.check(count: members.count, of: "properties", "Properties", schema.json) }
        for name in schema.required where members[name] == nil { self.report("is missing", "required", at: name) }
        let patterns = isPlain ? [] : schema.json["patternProperties"]?.object?.keys.sorted() ?? []
        for (name, member) in members.sorted(by: { $0.key < $1.key }) {
            if !isPlain { self.check(name: name, of: members, schema) }
            let matching = patterns.filter { self.matches(name, $0) }
            for rule in matching.compactMap({ schema["patternProperties"]?[$0] }) {
                self.check(member, rule, at: .name(name))
            }
            if let declared = schema.properties?[name] {
                self.check(member, declared, at: .name(name))
            } else if matching.isEmpty, let additional = schema.additionalProperties {
                if additional.json == false {
                    self.report("is not a known property", "additionalProperties", at: name)
                } else {
                    self.check(member, additional, at: .name(name))
                }
            }
        }
    }

    private mutating func check(name: String, of members: JSONObject, _ schema: SchemaNode) {
        for other in schema.json["dependentRequired"]?[name]?.array ?? [] where members[other.text] == nil {
            self.report("is missing, and '\(name)' needs it", "dependentRequired", at: other.text)
        }
        if let names = schema["propertyNames"], !self.accepts(.string(name), names) {
            self.report("has a name that does not match \(names.json.json)", "propertyNames", at: name)
        }
    }

    private mutating func check(count: Int, of unit: String, _ suffix: String, _ schema: JSONValue) {
        if let least = schema["min" + suffix]?.integer, count < least {
            self.report("must have at least \(least) \(unit)", "min" + suffix)
        }
        if let most = schema["max" + suffix]?.integer, count > most {
            self.report("must have at most \(most) \(unit)", "max" + suffix)
        }
    }

    private mutating func matches(_ text: String, _ pattern: String) -> Bool {
        guard self.slowPattern == nil, let regex = self.patterns[pattern] ?? SchemaPattern.regex(pattern) else {
            return false
        }
        self.patterns[pattern] = regex
        do { return try regex.firstMatch(in: text, within: &self.allowance) != nil } catch {
            self.slowPattern = pattern
            return false
        }
    }
}

extension JSONValue {
    /// An integer is also a number, and `1.0` is an integer.
    fileprivate func hasType(among types: [String]) -> Bool {
        switch self {
        case .integer, .number, .numeral: types.contains("number") || types.contains(self.normalized.typeName)
        default: types.contains(self.typeName)
        }
    }
}
