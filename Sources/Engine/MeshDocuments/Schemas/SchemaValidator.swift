internal import MeshAPI

/// Checks one value against a well-formed schema, with bounded depth and work.
struct SchemaValidator {
    static let depthMax = 128
    private static let violationsMax = 20

    private let root: JSONValue
    private var stepsLeft = 500_000
    private var depth = 0
    private var patterns: [String: BoundedRegex] = [:]
    private var allowance = BoundedRegex.Allowance()
    private var slowPattern: String?
    private var found: [String] = []

    init(root: JSONValue) { self.root = root.normalized }

    mutating func violations(in value: JSONValue) -> [String] {
        self.check(value.normalized, self.root, at: "")
        if let pattern = self.slowPattern {
            return ["/: takes too many steps to check against \(pattern.prefix(256)) (pattern)"]
        }
        return self.stepsLeft < 0 ? ["/: is too large or too deeply nested to check against the schema"] : self.found
    }

    private mutating func report(_ pointer: String, _ text: String, _ keyword: String) {
        guard self.found.count < Self.violationsMax else { return }
        self.found.append("\(pointer.isEmpty ? "/" : pointer.prefix(256)): \(text.prefix(512)) (\(keyword))")
    }

    private mutating func violations(_ value: JSONValue, _ schema: JSONValue, at pointer: String) -> [String] {
        let before = self.found
        self.found = []
        defer { self.found = before }
        self.check(value, schema, at: pointer)
        return self.found
    }

    private mutating func accepts(_ value: JSONValue, _ schema: JSONValue) -> Bool {
        self.violations(value, schema, at: "").isEmpty
    }

    private mutating func check(_ value: JSONValue, _ schema: JSONValue, at pointer: String) {
        self.stepsLeft = self.depth < Self.depthMax ? self.stepsLeft - 1 : -1
        guard self.stepsLeft >= 0, self.found.count < Self.violationsMax else { return }
        self.depth += 1
        defer { self.depth -= 1 }
        if schema == false { return self.report(pointer, "is not allowed", "false") }
        if value == .null, schema["nullable"] == true { return }
        if let type = schema["type"] {
            let types = (type.array ?? [type]).map(\.text)
            guard types.contains(value.typeName) || (value.double != nil && types.contains("number")) else {
                return self.report(pointer, "must be \(types.joined(separator: " or ")), not \(value.typeName)", "type")
            }
        }
        if let options = schema["enum"], options.array?.contains(value) == false {
            self.report(pointer, "must be one of \(options.json)", "enum")
        }
        if let constant = schema["const"], constant != value {
            self.report(pointer, "must be \(constant.json)", "const")
        }
        switch value {
        case .integer, .number, .numeral: self.check(number: value, schema, at: pointer)
        case .string(let text): self.check(string: text, schema, at: pointer)
        case .array(let elements): self.check(array: elements, schema, at: pointer)
        case .object(let members): self.check(object: members, schema, at: pointer)
        case .null, .bool: break
        }
        self.checkSubschemas(value, schema, at: pointer)
    }

    private mutating func checkSubschemas(_ value: JSONValue, _ schema: JSONValue, at pointer: String) {
        if let reference = schema["$ref"]?.string, let target = self.root.resolve(reference: reference) {
            self.check(value, target.value, at: pointer)
        }
        for part in schema["allOf"]?.array ?? [] { self.check(value, part, at: pointer) }
        for keyword in ["anyOf", "oneOf"] {
            guard let options = schema[keyword]?.array else { continue }
            let reasons = options.compactMap { self.violations(value, $0, at: pointer).first }
            if reasons.count == options.count {
                self.report(pointer, "matches no alternative: \(reasons.joined(separator: "; "))", keyword)
            } else if keyword == "oneOf", options.count - reasons.count > 1 {
                self.report(pointer, "matches more than one alternative", keyword)
            }
        }
        if let excluded = schema["not"], self.accepts(value, excluded) {
            self.report(pointer, "must not match \(excluded.json)", "not")
        }
        if let condition = schema["if"], let branch = schema[self.accepts(value, condition) ? "then" : "else"] {
            self.check(value, branch, at: pointer)
        }
    }

    private mutating func check(number value: JSONValue, _ schema: JSONValue, at pointer: String) {
        let number = value.double ?? 0
        let bounds: [(keyword: String, words: String, holds: (JSONValue) -> Bool)] = [
            ("minimum", "at least", { !value.isBelow($0) }), ("maximum", "at most", { !$0.isBelow(value) }),
            ("exclusiveMinimum", "above", { $0.isBelow(value) }), ("exclusiveMaximum", "below", value.isBelow),
        ]
        for (keyword, words, holds) in bounds {
            guard let bound = schema[keyword], !holds(bound) else { continue }
            self.report(pointer, "must be \(words) \(bound.json)", keyword)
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
        if !isMultiple { self.report(pointer, "must be a multiple of \(step.json)", "multipleOf") }
    }

    private mutating func check(string text: String, _ schema: JSONValue, at pointer: String) {
        self.check(count: text.unicodeScalars.count, of: "characters", "Length", schema, at: pointer)
        if let pattern = schema["pattern"]?.string, !self.matches(text, pattern) {
            self.report(pointer, "must match \(pattern)", "pattern")
        }
    }

    private mutating func check(array elements: [JSONValue], _ schema: JSONValue, at pointer: String) {
        self.check(count: elements.count, of: "items", "Items", schema, at: pointer)
        let prefix = schema["prefixItems"]?.array ?? []
        for (index, element) in elements.enumerated() {
            guard let item = index < prefix.count ? prefix[index] : schema["items"] else { break }
            self.check(element, item, at: "\(pointer)/\(index)")
        }
        if schema["uniqueItems"] == true, Set(elements).count < elements.count {
            self.report(pointer, "must not have equal items", "uniqueItems")
        }
        if let wanted = schema["contains"], !elements.contains(where: { self.accepts($0, wanted) }) {
            self.report(pointer, "must have an item that matches \(wanted.json)", "contains")
        }
    }

    private mutating func check(object members: JSONObject, _ schema: JSONValue, at pointer: String) {
        func below(_ name: String) -> String {
            pointer + "/" + name.unicodeScalars.flatMap { $0 == "~" ? "~0" : $0 == "/" ? "~1" : String($0) }
        }
        self.check(count: members.count, of: "properties", "Properties", schema, at: pointer)
        for name in schema["required"]?.array ?? [] where members[name.text] == nil {
            self.report(below(name.text), "is missing", "required")
        }
        let patterns = (schema["patternProperties"]?.object ?? [:]).sorted { $0.key < $1.key }
        for (name, member) in members.sorted(by: { $0.key < $1.key }) {
            for other in schema["dependentRequired"]?[name]?.array ?? [] where members[other.text] == nil {
                self.report(below(other.text), "is missing, and '\(name)' needs it", "dependentRequired")
            }
            if let names = schema["propertyNames"], !self.accepts(.string(name), names) {
                self.report(below(name), "has a name that does not match \(names.json)", "propertyNames")
            }
            var rules = patterns.filter { self.matches(name, $0.key) }.map(\.value)
            if let declared = schema["properties"]?[name] { rules.append(declared) }
            if rules.isEmpty, let additional = schema["additionalProperties"] {
                if additional == false {
                    self.report(below(name), "is not a known property", "additionalProperties")
                } else {
                    rules = [additional]
                }
            }
            for rule in rules { self.check(member, rule, at: below(name)) }
        }
    }

    private mutating func check(count: Int, of unit: String, _ suffix: String, _ schema: JSONValue, at pointer: String)
    {
        if let least = schema["min" + suffix]?.integer, count < least {
            self.report(pointer, "must have at least \(least) \(unit)", "min" + suffix)
        }
        if let most = schema["max" + suffix]?.integer, count > most {
            self.report(pointer, "must have at most \(most) \(unit)", "max" + suffix)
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
