internal import MeshAPI
internal import MeshDocuments

/// A step of an Astromesh workflow, or a link of a chain.
struct WorkflowStep: Sendable {
    private static let types = ["agent", "tool", "switch", "wait", "approval", "parallel"]
    private static let durations = Duration.milliseconds(1) ... .seconds(365 * 86_400)

    var name: String
    var type = "agent"
    /// From the workflow's state to the step's output.
    var action: Flow
    var when: FlowExpression?
    var retry: Flow.Retry?
    var onError: String?
    var onReject: String?
    /// The steps that a switch may go to.
    var targets: [String] = []
    var parallel: [WorkflowStep] = []

    /// From the workflow's state to `{status, output, error}`. It does not fail.
    var result: Flow {
        let finish: Flow =
            self.parallel.isEmpty
            ? .expression("{status: 'success', output: input, error: none}")
            : .expression(
                "{status: 'error' if error else 'success', output: {results: results}, error: error, parts: parts}")
        var flow = Flow.steps([self.retry.map { Flow.retry(self.action, $0) } ?? self.action, finish])
        if let when = self.when {
            let skipped = Flow.expression("{status: 'skipped', output: none, error: none, skipped: true}")
            flow = .branchOn(.expression(when), then: flow, otherwise: skipped)
        }
        return .recover(flow, handler: .expression("{status: 'error', output: none, error: message, code: code}"))
    }

    /// The fields that steps and links share, for a call of an agent.
    init(name: String, _ fields: FieldReader, input: String) throws {
        self.name = name
        self.action = .steps([])
        self.when = try fields.optional("when", as: FlowExpression.Text.self)?.expression
        if let when = self.when, !when.source.contains("{{"), !when.source.contains("{%") {
            fields.warn("when", "has no {{ }}, so it is text and not a condition")
        }
        self.retry = try fields.section("retry").map { try Flow.Retry($0, attempts: 1) }
        self.onError = try fields.optional("on_error")
        let timeout = try fields.duration("timeout_seconds", in: Self.durations)
        guard try fields.has("agent") else { return }
        let text = try fields.optional("input", as: FlowExpression.Text.self)?.expression ?? FlowExpression(text: input)
        let agent = try fields.agentName("agent")
        self.action = .steps([
            .map(text), timeout == nil ? .subflow(agent) : .agent(agent, timeout: timeout), Self.answer,
        ])
    }

    /// An agent's output in the shape that Astromesh's templates expect.
    static let answer = Flow.expression(
        "{answer: input if input is string else input | tojson, data: none if input is string else input}")
}

extension WorkflowStep: Decodable {
    private struct Case: Decodable {
        var when: FlowExpression?
        var target: String

        init(from decoder: any Decoder) throws {
            let fields = try FieldReader(decoder)
            self.target = try fields.required("goto")
            let isDefault = try fields.optional("default") ?? false
            self.when = isDefault ? nil : try fields.required("when", as: FlowExpression.Text.self).expression
        }
    }

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        let types = try Self.types.filter(fields.has)
        guard types.count == 1 else {
            throw decoder.error("must have exactly one of \(Self.types.joined(separator: ", "))")
        }
        let name = try fields.required("name", as: String.self)
        guard name.isIdentifier(bytesMax: 128, punctuation: "_-. ") else {
            throw fields.error("name", "is not a valid name", hint: "use letters, digits, '_', '-', '.' and spaces")
        }
        try self.init(name: name, fields, input: "")
        self.type = types[0]
        try fields.ignoreUnsupported("context_transform", "strict_conditions")
        switch self.type {
        case "tool": self.action = .steps([try Self.arguments(fields), .tool(try fields.agentName("tool"))])
        case "switch":
            let cases: [Case] = try fields.required("switch")
            guard cases.count <= 64 else { throw fields.error("switch", "must list at most 64 cases") }
            self.targets = cases.map(\.target)
            self.action = cases.reversed().reduce(Flow.expression("{goto: none}")) { rest, entry in
                // `Workflow` refuses a target that is not the name of a step.
                let isName = entry.target.isIdentifier(bytesMax: 128, punctuation: "_-. ")
                let jump = Flow.expression("{goto: '\(isName ? entry.target : "")'}")
                return entry.when.map { Flow.branchOn(.expression($0), then: jump, otherwise: rest) } ?? jump
            }
        case "wait", "approval": try self.readQuestion(fields.requiredSection(self.type))
        case "parallel":
            self.parallel = try fields.required("parallel")
            guard 1...32 ~= self.parallel.count else { throw fields.error("parallel", "must list 1 to 32 steps") }
            self.runInParallel()
        default: break
        }
    }

    /// Sets the action that runs the steps of `parallel`.
    mutating func runInParallel() {
        let outputs = self.parallel.map { "'\($0.name)': input['\($0.name)'].output" }
        let errors = self.parallel.filter { $0.onError != "continue" }.map { "parts['\($0.name)'].error or " }
        self.type = "parallel"
        self.action = .steps([
            .fields(Dictionary(self.parallel.map { ($0.name, $0.result) }) { first, _ in first }),
            // One expression for both would have too many tokens.
            .expression("{parts: input, results: {\(outputs.joined(separator: ", "))} }"),
            .expression("{parts: parts, results: results, error: \(errors.joined())none}"),
        ])
    }

    /// Strings are templates, and other values are passed as they are.
    private static func arguments(_ fields: FieldReader) throws -> Flow {
        let values: [String: JSONValue] = try fields.optional("arguments") ?? [:]
        guard let section = try fields.section("arguments") else { return .fields([:]) }
        var flows: [String: Flow] = [:]
        for (key, value) in values {
            _ = try section.has(key)
            flows[key] =
                value.string == nil
                ? .constant(value) : .map(try section.required(key, as: FlowExpression.Text.self).expression)
        }
        return .fields(flows)
    }

    /// The question's schema carries what the workflow routes show of the step.
    private mutating func readQuestion(_ fields: FieldReader) throws {
        let timeout = try fields.duration("timeout_seconds", in: Self.durations)
        _ = try fields.optional("resume_key", as: String.self)
        guard self.type == "approval" else {
            let prompt = try FlowExpression(text: "The step \(self.name) waits for its payload.")
            let ask = Flow.ask(prompt, schema: ["title": .string(self.name)], timeout: timeout)
            self.action = .steps([ask, .expression("input.input")])
            return
        }
        self.onReject = try fields.optional("on_reject")
        let prompt =
            try fields.optional("prompt", as: FlowExpression.Text.self)?.expression
            ?? FlowExpression(text: "Approve the step \(self.name)?")
        let approver = try fields.optional("approver", as: String.self).map(JSONValue.string) ?? .null
        let schema: JSONValue = ["type": "boolean", "title": .string(self.name), "x-approver": approver]
        self.action = .recover(
            .steps([
                .ask(prompt, schema: schema, timeout: timeout),
                .expression("{approved: input.input, approver: by, comment: comment}"),
            ]),
            handler: .branchOn(
                .expression(try FlowExpression(parsing: "code == 'question_expired'")),
                then: .expression("{approved: false, approver: 'system:timeout', comment: none}"),
                otherwise: .fail(try FlowExpression(text: "{{ message }}"))))
    }
}

extension Flow {
    /// A map whose source is made here from checked names, so that it always parses.
    static func expression(_ source: String) -> Flow {
        guard let expression = try? FlowExpression(parsing: source) else { preconditionFailure("invalid: \(source)") }
        return .map(expression)
    }

    /// Yields `value`, which need not be expressible in the template language.
    fileprivate static func constant(_ value: JSONValue) -> Flow {
        .loop(.expression("[{done: input[1]}, none]"), iterationsMax: 1, state: value)
    }
}
