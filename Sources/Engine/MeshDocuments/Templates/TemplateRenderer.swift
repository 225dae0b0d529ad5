internal import MeshAPI

/// Executes a template with bounded output, memory and work.
struct TemplateRenderer {
    /// The limit for the output and for every string on the way.
    static let bytesMax = 1 << 20
    private static let depthMax = 128

    private let given: [String: JSONValue]
    /// A written mapping is ordered by its keys. The steps of stored runs depend on that.
    private let sortsMappings: Bool
    /// The variables that the template has set.
    private var variables: [String: TemplateValue] = [:]
    private var stepsLeft = 2_000_000
    private(set) var output = ""
    /// An expression in the output has rendered as nothing.
    private(set) var hasGap = false
    /// See `StrictEvaluation`.
    var isStrict = false

    init(variables: [String: JSONValue], sortsMappings: Bool = false) {
        (self.given, self.sortsMappings) = (variables, sortsMappings)
    }

    static func requireSize(_ bytes: Int) throws(AgentError) {
        if bytes > self.bytesMax { throw .template("its text exceeds \(self.bytesMax >> 20) MiB") }
    }

    mutating func render(_ nodes: [Template.Node]) throws(AgentError) {
        for node in nodes {
            try self.spend(1)
            switch node {
            case .text(let text): self.output += text
            case .output(let expression):
                let text = try self.operand(expression).rendered
                self.output += text
                self.hasGap = self.hasGap || text.isEmpty
            case .assignment(let name, let expression): self.variables[name] = try self.value(of: expression)
            case .condition(let branches, let otherwise):
                var chosen = otherwise
                for branch in branches where try self.value(of: branch.test).isTruthy {
                    chosen = branch.body
                    break
                }
                try self.render(chosen)
            case .loop(let names, let source, let filter, let body, let otherwise):
                let outer = self.variables
                if try !self.loop(names, over: source, filter: filter, body: body) { try self.render(otherwise) }
                self.variables = outer
            }
            try Self.requireSize(self.output.utf8.count)
        }
    }

    /// Returns whether there was any item. Assignments last for one iteration.
    private mutating func loop(
        _ names: [String], over source: TemplateExpression, filter: TemplateExpression?, body: [Template.Node]
    ) throws(AgentError) -> Bool {
        let outer = self.variables
        defer { self.variables = outer }
        var items = try self.value(of: source).items()
        if let filter {
            var kept: [TemplateValue] = []
            for item in items {
                try self.bind(names, to: item)
                if try self.value(of: filter).isTruthy { kept.append(item) }
            }
            items = kept
        }
        for (index, item) in items.enumerated() {
            try self.spend(4 + outer.count / 8)
            self.variables = outer
            try self.bind(names, to: item)
            var loop: [String: TemplateValue] = [
                "index": .integer(index + 1), "index0": .integer(index), "length": .integer(items.count),
                "revindex": .integer(items.count - index), "revindex0": .integer(items.count - index - 1),
                "first": .bool(index == 0), "last": .bool(index == items.count - 1),
                "depth": .integer(1), "depth0": .integer(0),
            ]
            if index > 0 { loop["previtem"] = items[index - 1] }
            if index < items.count - 1 { loop["nextitem"] = items[index + 1] }
            self.variables["loop"] = .mapping(loop.sorted { $0.key < $1.key }.map { (.string($0.key), $0.value) })
            try self.render(body)
        }
        return !items.isEmpty
    }

    private mutating func bind(_ names: [String], to item: TemplateValue) throws(AgentError) {
        guard let values = names.count == 1 ? [item] : item.elements, values.count == names.count else {
            throw .template("cannot unpack \(item.kindName) into \(names.joined(separator: ", "))")
        }
        for (name, value) in zip(names, values) { self.variables[name] = value }
    }

    mutating func value(of expression: TemplateExpression) throws(AgentError) -> TemplateValue {
        try self.spend(1)
        switch expression.form {
        case .literal(let value): return .json(value)
        case .variable(let name): return self.variables[name] ?? self.given[name].map(TemplateValue.json) ?? .undefined
        case .list(let elements, let isTuple):
            var values: [TemplateValue] = []
            for element in elements { values.append(try self.value(of: element)) }
            return try self.charged(isTuple ? .tuple(values) : .list(values))
        case .mapping(let written):
            var members: [TemplateValue.Member] = []
            var positions: [TemplateValue.Identity: Int] = [:]
            for (key, value) in written {
                let (key, value) = (try self.operand(key), try self.value(of: value))
                guard key.size == nil else { throw .template("\(key.kindName) cannot be a key") }
                if let position = positions[key.identity] {
                    members[position].value = value
                } else {
                    positions[key.identity] = members.count
                    members.append((key, value))
                }
            }
            if self.sortsMappings {
                members.sort { $0.key.rendered.utf8.lexicographicallyPrecedes($1.key.rendered.utf8) }
            }
            return try self.charged(.mapping(members))
        case .member(let base, let key):
            let whole = try self.borrowed(base)
            let name = try self.operand(key)
            try self.require(StrictEvaluation.isExact(member: name, of: whole))
            return whole.member(name) ?? .undefined
        case .slice(let base, let start, let end):
            return try self.operand(base)
                .slice(from: self.argument(start).stated?.whole(), to: self.argument(end).stated?.whole())
        case .not(let operand):
            let value = try self.value(of: operand)
            try self.require(StrictEvaluation.isExact(negating: value))
            return .bool(!value.isTruthy)
        case .binary(let symbol, let left, let right) where symbol == "and" || symbol == "or":
            let first = try self.value(of: left)
            return first.isTruthy == (symbol == "or") ? first : try self.value(of: right)
        case .binary(let symbol, let left, let right):
            let first = try self.operand(left)
            let second = try self.operand(right)
            try self.require(StrictEvaluation.isExact(symbol, first, second))
            return try self.charged(TemplateOperator.apply(symbol, first, second))
        case .conditional(let test, let then, let otherwise):
            guard let chosen = try self.value(of: test).isTruthy ? then : otherwise else { return .undefined }
            return try self.value(of: chosen)
        case .call(let function, let subject, let arguments):
            var values: [TemplateValue?] = []
            for argument in arguments { values.append(try self.argument(argument)) }
            guard !function.isCheap else { return try function.apply(self.borrowed(subject), values) }
            let value = try self.operand(subject)
            try self.spend(function.attributeSteps(value, values))
            try self.require(function.isExact(value, values))
            return try self.charged(function.apply(value, values))
        }
    }

    private func require(_ isExact: @autoclosure () -> Bool) throws(AgentError) {
        if self.isStrict, !isExact() { throw StrictEvaluation.guess }
    }

    /// A value that will be read in full.
    private mutating func operand(_ expression: TemplateExpression) throws(AgentError) -> TemplateValue {
        try self.charged(self.value(of: expression))
    }

    private mutating func argument(_ expression: TemplateExpression?) throws(AgentError) -> TemplateValue? {
        if let expression { try self.operand(expression) } else { nil }
    }

    /// A value of which one part will be read. Only a string takes time to find that part.
    private mutating func borrowed(_ expression: TemplateExpression) throws(AgentError) -> TemplateValue {
        let value = try self.value(of: expression)
        return value.string == nil ? value : try self.charged(value)
    }

    /// Counts a value's size as work, so that values cannot grow without limit by being combined.
    private mutating func charged(_ value: TemplateValue, depth: Int = 0) throws(AgentError) -> TemplateValue {
        guard depth <= Self.depthMax else { throw .template("a value is nested deeper than \(Self.depthMax)") }
        let bytes = value.string?.utf8.count ?? 0
        try Self.requireSize(bytes)
        try self.spend(1 + bytes / 4)
        for element in value.elements ?? [] { _ = try self.charged(element, depth: depth + 1) }
        for (key, member) in value.members ?? [] {
            try self.spend((key.string?.utf8.count ?? 0) / 4)
            _ = try self.charged(member, depth: depth + 1)
        }
        return value
    }

    private mutating func spend(_ steps: Int) throws(AgentError) {
        self.stepsLeft -= steps
        if self.stepsLeft < 0 { throw .template("it takes too many steps") }
    }
}
