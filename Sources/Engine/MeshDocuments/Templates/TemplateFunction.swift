internal import MeshAPI

/// A filter, test, method or global function of templates.
struct TemplateFunction: Sendable {
    enum Kind { case filter, test, method, function }

    /// Gets the subject, and one argument for each parameter. An omitted argument is nil.
    typealias Body = @Sendable (TemplateValue, [TemplateValue?]) throws -> TemplateValue
    typealias Check = @Sendable (TemplateValue, [TemplateValue?]) -> Bool

    /// Those after a `*` must be named.
    let parameters: [String]
    let required: Int
    /// It does not visit the elements of a list or mapping.
    let isCheap: Bool
    private let body: Body
    /// False if its result for this subject and these arguments is a guess; see `StrictEvaluation`.
    private(set) var isExact: Check = { _, _ in true }

    init(_ parameters: [String] = [], required: Int = 0, isCheap: Bool = false, _ body: @escaping Body) {
        self.parameters = parameters
        self.required = required
        self.isCheap = isCheap
        self.body = body
    }

    func apply(_ subject: TemplateValue, _ arguments: [TemplateValue?]) throws(AgentError) -> TemplateValue {
        do { return try self.body(subject, arguments) } catch { throw error as? AgentError ?? .template("\(error)") }
    }

    /// The work of following the path in `attribute`, which is repeated for each item. A usual path costs nothing.
    func attributeSteps(_ subject: TemplateValue, _ arguments: [TemplateValue?]) -> Int {
        guard let path = self.parameters.firstIndex(of: "attribute").flatMap({ arguments[$0]?.string }) else {
            return 0
        }
        return (subject.size ?? subject.string?.utf8.count ?? 0) * (path.utf8.count / 32)
    }

    func exact(if isExact: @escaping Check) -> Self {
        var function = self
        function.isExact = isExact
        return function
    }

    static let all: [Kind: [String: TemplateFunction]] = [
        .filter: filters.merging(["map": map]) { $1 }, .test: tests,
        .method: textMethods.merging(mappingMethods) { $1 }, .function: ["range": range],
    ]

    static let toJSON = Self(["indent"]) { value, arguments in
        .string(try value.exported().spacedJSON(indent: arguments[0].stated.map(margin)))
    }

    private static let filters = [textFilters, numberFilters, listFilters]
        .reduce(["default": fallback, "d": fallback, "tojson": toJSON, "combine": combine]) { $0.merging($1) { $1 } }

    private static let listFilters: [String: Self] = [
        "length": length, "count": length, "items": items,
        "first": Self(isCheap: true) { value, _ in try item(0, of: value) },
        "last": Self(isCheap: true) { value, _ in try item(-1, of: value) },
        "list": Self { value, _ in .list(try value.items()) },
        "reverse": Self { value, _ in
            try value.string.map { .string(String(scalars: $0.unicodeScalars.reversed())) }
                ?? .list(value.items().reversed())
        },
        "join": Self(["d", "attribute"]) { value, arguments in
            try joined(value.items().map { $0.attribute(arguments[1]).rendered }, arguments[0]?.rendered ?? "")
        },
        "sort": Self(["reverse", "case_sensitive", "attribute"]) { value, arguments in
            let names = arguments[2]?.string?.parts(separatedBy: ",")
            let paths: [TemplateValue?] = names?.map { .string($0) } ?? [arguments[2]]
            let items = try value.items()
            let isReversed = try arguments[0].value.isTruthy && arguments[0].value.whole() != 0
            try TemplateRenderer.requireSize(items.count * (paths.count - 1))
            let keyed = items.map { item in
                let keys = paths.map(item.attribute)
                return (key: TemplateValue.list(arguments[1]?.isTruthy == true ? keys : keys.map(folded)), item: item)
            }
            let sorted = try keyed.sorted {
                try isReversed
                    ? TemplateOperator.isLess($1.key, $0.key) : TemplateOperator.isLess($0.key, $1.key)
            }
            return .list(sorted.map(\.item))
        },
        "unique": Self { value, _ in
            var seen: Set<TemplateValue.Identity> = []
            return .list(try value.items().filter { seen.insert(folded($0).identity).inserted })
        },
        "min": Self { value, _ in
            try value.items().min { try TemplateOperator.isLess(folded($0), folded($1)) } ?? .undefined
        }.exact(if: StrictEvaluation.takesNoBoolean),
        "max": Self { value, _ in
            try value.items().max { try TemplateOperator.isLess(folded($0), folded($1)) } ?? .undefined
        }.exact(if: StrictEvaluation.takesNoBoolean),
        "sum": Self(["attribute"]) { value, arguments in
            try value.items().reduce(.integer(0)) { try TemplateOperator.apply("+", $0, $1.attribute(arguments[0])) }
        }.exact(if: StrictEvaluation.takesNoBoolean),
    ]

    private static let tests: [String: Self] = [
        "defined": test { !$0.isUndefined }, "undefined": test { $0.isUndefined }, "none": test { $0.given == .null },
        "true": test { $0.given == true }, "false": test { $0.given == false },
        "boolean": test { $0.given?.bool != nil }, "string": test { $0.string != nil },
        "number": test { $0.number != nil }, "mapping": test { $0.isMapping },
        "integer": test { $0.given?.integer != nil || $0.kindName == "integer" },
        "iterable": collection, "sequence": collection,
        "even": test { try TemplateOperator.apply("%", $0, .integer(2)).given == 0 },
        "odd": test { try TemplateOperator.apply("%", $0, .integer(2)).given == 1 },
        "divisibleby": Self(["num"], required: 1) {
            .bool(try TemplateOperator.apply("%", $0, $1[0].value).given == 0)
        },
    ]

    private static let mappingMethods: [String: Self] = [
        "items": items,
        "keys": Self { value, _ in .list(try value.pairs().map(\.key)) },
        "values": Self { value, _ in .list(try value.pairs().map(\.value)) },
        "get": Self(["key", "default"], required: 1, isCheap: true) { value, arguments in
            if !value.isMapping { _ = try value.pairs() }
            return value.member(arguments[0].value) ?? arguments[1] ?? .json(.null)
        },
    ]

    private static let collection = test { $0.size != nil || $0.string != nil || $0.isUndefined }
    private static let length = Self(isCheap: true) { value, _ in .integer(try value.size ?? value.items().count) }
    private static let items = Self { value, _ in .list(try value.pairs().map { .tuple([$0.key, $0.value]) }) }
    private static let fallback = Self(["default_value", "boolean"], isCheap: true) { value, arguments in
        value.isUndefined || (arguments[1]?.isTruthy == true && !value.isTruthy) ? arguments[0] ?? .string("") : value
    }
    private static let combine = Self(["other"], required: 1) { value, arguments in
        guard let first = try value.exported().object, let second = try arguments[0].value.exported().object else {
            throw AgentError.template("cannot combine \(value.kindName) with \(arguments[0].value.kindName)")
        }
        // Sorted, since the text of the result may be part of a step's digest.
        return .json(.object(first.merging(second) { $1 }.dictionary))
    }
    private static let map = Self(["filter", "*", "attribute"]) { value, arguments in
        if arguments[0] == nil, let path = arguments[2] { return .list(try value.items().map { $0.attribute(path) }) }
        guard let filter = filters[arguments[0]?.string ?? ""], filter.required == 0, arguments[2] == nil else {
            throw AgentError.template("'map' takes attribute=NAME, or the name of a filter that needs no argument")
        }
        return .list(try value.items().map { try filter.apply($0, filter.parameters.map { _ in nil }) })
    }.exact { value, arguments in
        guard let filter = filters[arguments[0]?.string ?? ""], let items = try? value.items() else { return true }
        return items.allSatisfy { filter.isExact($0, filter.parameters.map { _ in nil }) }
    }
    private static let range = Self(["start", "stop", "step"], required: 1) { _, arguments in
        let countMax = 100_000
        let bounds = try arguments.map { try $0?.whole() }
        guard bounds[2] != 0 else { throw AgentError.template("range takes a step other than 0") }
        let (start, stop) = bounds[1].map { (bounds[0] ?? 0, $0) } ?? (0, bounds[0] ?? 0)
        let values = Array(stride(from: start, to: stop, by: bounds[2] ?? 1).prefix(countMax + 1))
        guard values.count <= countMax else { throw AgentError.template("a range has more than \(countMax) items") }
        return .list(values.map(TemplateValue.integer))
    }

    private static func item(_ index: Int, of value: TemplateValue) throws -> TemplateValue {
        try (value.given?.array == nil ? .list(value.items()) : value).member(.integer(index)) ?? .undefined
    }

    private static func test(_ holds: @escaping @Sendable (TemplateValue) throws -> Bool) -> Self {
        Self(isCheap: true) { value, _ in .bool(try holds(value)) }
    }
}

extension TemplateValue? {
    /// A required argument.
    var value: TemplateValue { self ?? .undefined }
    /// An argument for which null means the same as its omission.
    var stated: TemplateValue? { self?.given == .null ? nil : self }
}
