internal import MeshAPI

/// A filter, test, method or global function of templates.
struct TemplateFunction: Sendable {
    enum Kind { case filter, test, method, function }

    /// Gets the subject, and one argument for each parameter. An omitted argument is nil.
    typealias Body = @Sendable (JSONValue?, [JSONValue?]) throws -> JSONValue?

    let parameters: [String]
    let required: Int
    /// It does not visit the elements of a list or mapping.
    let isCheap: Bool
    private let body: Body
    /// False if its result for this subject and these arguments is a guess; see `StrictEvaluation`.
    private(set) var isExact: @Sendable (JSONValue?, [JSONValue?]) -> Bool = { _, _ in true }

    private init(_ parameters: [String] = [], required: Int = 0, isCheap: Bool = false, _ body: @escaping Body) {
        self.parameters = parameters
        self.required = required
        self.isCheap = isCheap
        self.body = body
    }

    func apply(_ subject: JSONValue?, _ arguments: [JSONValue?]) throws(AgentError) -> JSONValue? {
        do { return try self.body(subject, arguments) } catch { throw error as? AgentError ?? .template("\(error)") }
    }

    private func exact(if isExact: @escaping @Sendable (JSONValue?, [JSONValue?]) -> Bool) -> Self {
        var function = self
        function.isExact = isExact
        return function
    }

    static let all: [Kind: [String: TemplateFunction]] = [
        .filter: textFilters.merging(listFilters) { first, _ in first }.merging(valueFilters) { first, _ in first },
        .test: tests, .method: methods, .function: ["range": range],
    ]

    static let toJSON = Self(["indent"]) { value, arguments in
        .string(try (value ?? .null).spacedJSON(indent: arguments[0]?.integer.map { min(max(0, $0), 16) }))
    }

    private static let valueFilters: [String: Self] = [
        "default": fallback, "d": fallback, "tojson": toJSON,
        "combine": Self(["other"], required: 1) { value, arguments in
            guard let first = value?.object, let second = arguments[0]?.object else {
                throw AgentError.template("cannot combine \(value.kindName) with \(arguments[0].kindName)")
            }
            // Sorted, since the text of the result may be part of a step's digest.
            return .object(first.merging(second) { $1 }.dictionary)
        },
        "int": conversion(otherwise: .integer(0)) { value in
            (value?.integer ?? number(value).flatMap { Int(exactly: $0.rounded(.towardZero)) }).map(JSONValue.integer)
        },
        "float": conversion(otherwise: .number(0)) { number($0).map(JSONValue.number) },
        "abs": Self { value, _ in
            try TemplateOperator.isLess(value, 0) ? TemplateOperator.apply("-", 0, value) : value
        },
        "round": Self(["precision"]) { value, arguments in
            guard let number = value?.double else { throw AgentError.template("cannot round \(value.kindName)") }
            let scale = Double("1e\(arguments[0]?.integer ?? 0)") ?? 1
            let rounded = (number * scale).rounded(.toNearestOrEven) / scale
            if value?.integer != nil { return Int(exactly: rounded).map(JSONValue.integer) ?? value }
            return rounded.isFinite ? .number(rounded) : value
        },
    ]

    private static let textFilters: [String: Self] = [
        "string": text { $0 }, "safe": text { $0 }, "upper": upper, "lower": lower, "trim": trim, "replace": replace,
        "capitalize": text { $0.prefix(1).uppercased() + $0.dropFirst().lowercased() },
        "title": text { text in
            zip(" " + text, text).map { $0.isWhitespace || "-([{<".contains($0) ? $1.uppercased() : $1.lowercased() }
                .joined()
        },
        "truncate": Self(["length", "killwords", "end", "leeway"]) { value, arguments in
            let text = value.rendered
            let end = arguments[2]?.string ?? "..."
            let length = max(0, arguments[0]?.integer ?? 255)
            guard text.count - length > arguments[3]?.integer ?? 5 else { return .string(text) }
            var kept = text.prefix(max(0, length - end.count))
            if !arguments[1].isTruthy, let space = kept.lastIndex(of: " ") { kept = kept[..<space] }
            return .string(kept + end)
        },
        "indent": Self(["width", "first"]) { value, arguments in
            let margin = String(repeating: " ", count: min(max(0, arguments[0]?.integer ?? 4), 64))
            let lines = value.rendered.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
            return try joined(
                lines.map { ($0 == 0 ? arguments[1].isTruthy : !$1.isEmpty) ? margin + $1 : String($1) }, "\n")
        },
    ]

    private static let listFilters: [String: Self] = [
        "length": length, "count": length, "items": items,
        "first": Self(isCheap: true) { value, _ in try value.items().first },
        "last": Self(isCheap: true) { value, _ in try value.items().last },
        "list": Self { value, _ in .array(try value.items()) },
        "reverse": Self { value, _ in
            try value?.string.map { .string(String($0.reversed())) } ?? .array(value.items().reversed())
        },
        "join": Self(["d", "attribute"]) { value, arguments in
            try joined(value.items().map { Optional($0).attribute(arguments[1]).rendered }, arguments[0].rendered)
        },
        "map": Self(["attribute"], required: 1) { value, arguments in
            .array(try value.items().map { Optional($0).attribute(arguments[0]) ?? .null })
        },
        "sort": Self(["reverse", "case_sensitive", "attribute"]) { value, arguments in
            let keyed = try value.items().map { item in
                let key = Optional(item).attribute(arguments[2])
                return (key: arguments[1].isTruthy ? key : folded(key), item: item)
            }
            let sorted = try keyed.sorted {
                try arguments[0].isTruthy
                    ? TemplateOperator.isLess($1.key, $0.key) : TemplateOperator.isLess($0.key, $1.key)
            }
            return .array(sorted.map(\.item))
        },
        "unique": Self { value, _ in
            var seen: Set<JSONValue?> = []
            return .array(try value.items().filter { seen.insert(folded($0.normalized)).inserted })
        },
        "min": Self { value, _ in try value.items().min { try TemplateOperator.isLess(folded($0), folded($1)) } },
        "max": Self { value, _ in try value.items().max { try TemplateOperator.isLess(folded($0), folded($1)) } },
        "sum": Self(["attribute"]) { value, arguments in
            try value.items().reduce(JSONValue.integer(0)) {
                try TemplateOperator.apply("+", $0, Optional($1).attribute(arguments[0]))
            }
        },
    ]

    private static let tests: [String: Self] = [
        "defined": test { $0 != nil }, "undefined": test { $0 == nil }, "none": test { $0 == .null },
        "true": test { $0?.bool == true }, "false": test { $0?.bool == false }, "boolean": test { $0?.bool != nil },
        "string": test { $0?.string != nil }, "number": test { $0?.double != nil },
        "integer": test { $0?.integer != nil }, "mapping": test { $0?.object != nil },
        "iterable": collection, "sequence": collection,
        "even": test { $0?.integer?.isMultiple(of: 2) == true },
        "odd": test { $0?.integer?.isMultiple(of: 2) == false },
        "divisibleby": Self(["num"], required: 1) { value, arguments in
            .bool(try TemplateOperator.apply("%", value, arguments[0]).double == 0)
        },
    ]

    private static let methods: [String: Self] = [
        "items": items, "upper": upper, "lower": lower, "strip": trim, "replace": replace,
        "keys": Self { value, _ in .array(try value.items()) },
        "values": Self { value, _ in .array(try value.items().compactMap { value.member($0) }) },
        "get": Self(["key", "default"], required: 1, isCheap: true) { $0.member($1[0]) ?? $1[1] ?? .null },
        "startswith": Self(["prefix"], required: 1) { .bool($0.rendered.hasPrefix($1[0].rendered)) }
            .exact(if: StrictEvaluation.takesPrefix),
        "endswith": Self(["suffix"], required: 1) { .bool($0.rendered.hasSuffix($1[0].rendered)) }
            .exact(if: StrictEvaluation.takesTexts),
        "join": Self(["iterable"], required: 1) { separator, arguments in
            try joined(arguments[0].items().map { Optional($0).rendered }, separator.rendered)
        },
        "split": Self(["sep"]) { value, arguments in
            let parts: [Substring] =
                arguments[0].isTruthy
                ? value.rendered.split(separator: arguments[0].rendered, omittingEmptySubsequences: false)
                : value.rendered.split(whereSeparator: \.isWhitespace)
            return .array(parts.map { .string(String($0)) })
        }.exact(if: StrictEvaluation.takesTexts),
    ]

    private static let upper = text { $0.uppercased() }.exact(if: StrictEvaluation.takesTexts)
    private static let lower = text { $0.lowercased() }.exact(if: StrictEvaluation.takesTexts)
    private static let trim = text { text in
        var rest = text.drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest.removeLast() }
        return String(rest)
    }.exact(if: StrictEvaluation.takesTexts)
    private static let collection = test { $0?.array != nil || $0?.object != nil || $0?.string != nil }
    private static let length = Self(isCheap: true) { value, _ in
        .integer(try value?.object?.count ?? value.items().count)
    }
    private static let fallback = Self(["default_value", "boolean"], isCheap: true) { value, arguments in
        value == nil || (arguments[1].isTruthy && !value.isTruthy) ? arguments[0] ?? .string("") : value
    }
    private static let items = Self { value, _ in
        guard value?.object != nil || !value.isTruthy else {
            throw AgentError.template("\(value.kindName) is not a mapping")
        }
        return .array(try value.items().map { .array([$0, value.member($0) ?? .null]) })
    }
    private static let replace = Self(["old", "new"], required: 2) { value, arguments in
        let parts: [Substring] = value.rendered.split(
            separator: arguments[0].rendered, omittingEmptySubsequences: false)
        return try joined(parts.map(String.init), arguments[1].rendered)
    }
    private static let range = Self(["start", "stop", "step"], required: 1) { _, arguments in
        let countMax = 100_000
        let bounds = arguments[1] == nil ? [.integer(0), arguments[0]] : arguments
        guard let start = bounds[0]?.integer, let stop = bounds[1]?.integer,
            let step = (arguments[2] ?? .integer(1)).integer, step != 0
        else { throw AgentError.template("range takes whole numbers, and a step other than 0") }
        let values = Array(stride(from: start, to: stop, by: step).prefix(countMax + 1))
        guard values.count <= countMax else { throw AgentError.template("a range has more than \(countMax) items") }
        return .array(values.map(JSONValue.integer))
    }

    private static func text(_ transform: @escaping @Sendable (String) -> String) -> Self {
        Self { value, _ in .string(transform(value.rendered)) }
    }

    /// Its argument is a guess too, unless the subject is missing.
    private static func conversion(otherwise: JSONValue, _ convert: @escaping @Sendable (JSONValue?) -> JSONValue?)
        -> Self
    {
        Self(["default"]) { convert($0) ?? $1[0] ?? otherwise }
            .exact { convert($0) != nil || $0 ?? .null == .null && $1[0] != nil }
    }

    private static func test(_ holds: @escaping @Sendable (JSONValue?) -> Bool) -> Self {
        Self(isCheap: true) { value, _ in .bool(holds(value)) }
    }

    private static func joined(_ parts: [String], _ separator: String) throws(AgentError) -> JSONValue {
        try TemplateRenderer.requireSize(max(0, parts.count - 1) * separator.utf8.count)
        return .string(parts.joined(separator: separator))
    }

    /// Strings sort and compare without regard to case.
    private static func folded(_ value: JSONValue?) -> JSONValue? {
        value?.string.map { .string($0.lowercased()) } ?? value
    }

    private static func number(_ value: JSONValue?) -> Double? {
        if let flag = value?.bool { return flag ? 1 : 0 }
        let number = value?.double ?? Double(String(value.rendered.filter { !$0.isWhitespace }))
        return number?.isFinite == true ? number : nil
    }
}
