package import MeshAPI
internal import MeshDocuments
package import MeshRuns

/// A step of an Astromesh workflow, or a link of a chain.
package struct WorkflowStep: Sendable {
    enum Action: Sendable {
        case agent(AgentCall)
        case tool(String, arguments: [String: Argument])
        case `switch`([Case])
        case wait(timeout: Duration?)
        case approval(Approval)
        case parallel([WorkflowStep])
    }

    struct AgentCall: Sendable {
        var name: String
        var input: FlowExpression
        var timeout: Duration?
        /// The agent that gets a link's input once the tries of `retry` have failed.
        var fallback: (agent: String, retry: FlowNode.Retry?)?
    }

    enum Argument: Sendable {
        case template(FlowExpression)
        case constant(JSONValue)
    }

    struct Case: Sendable {
        /// Nil for the default.
        var when: FlowExpression?
        var target: String
    }

    struct Approval: Sendable {
        var prompt: FlowExpression
        var approver: String?
        var timeout: Duration?
        var onReject: String?
        var approvers: Approvers?
    }

    enum Condition: Sendable {
        case template(FlowExpression)
        /// The condition of a chain's default link: the condition of none of these steps has held.
        case noneMatched([String])
    }

    enum OnError: Equatable, Sendable {
        case stop, `continue`
        case goto(String)
    }

    package var name: String
    var action: Action
    var when: Condition?
    var retry: FlowNode.Retry?
    var onError = OnError.stop

    /// The field of the definition that holds the action.
    package var type: String {
        switch self.action {
        case .agent: "agent"
        case .tool: "tool"
        case .switch: "switch"
        case .wait: "wait"
        case .approval: "approval"
        case .parallel: "parallel"
        }
    }

    /// The steps that it runs at once.
    package var parallel: [WorkflowStep] { if case .parallel(let steps) = self.action { steps } else { [] } }

    /// The steps that a switch may go to.
    package var targets: [String] { if case .switch(let cases) = self.action { cases.map(\.target) } else { [] } }

    /// Every step that it may go to, and why.
    package var jumps: [(target: String, reason: String)] {
        var jumps = self.targets.map { ($0, "goto") }
        if case .goto(let target) = self.onError { jumps.append((target, "error")) }
        if case .approval(let approval) = self.action, let target = approval.onReject {
            jumps.append((target, "reject"))
        }
        return jumps
    }

    /// The agents and tools that it calls, each with the schema of what it passes.
    package var calls: [(callee: FlowNode, input: JSONValue)] {
        let text: JSONValue = ["type": "string"]
        switch self.action {
        case .agent(let call):
            return [call.name, call.fallback?.agent].compactMap(\.self).map { (FlowNode.subflow($0), text) }
        case .tool(let name, let arguments):
            let properties = arguments.mapValues { argument -> JSONValue in
                if case .template = argument { text } else { [:] }
            }
            return [(.tool(name), ["type": "object", "properties": .object(properties)])]
        case .parallel(let steps): return steps.sorted { $0.name < $1.name }.flatMap(\.calls)
        case .switch, .wait, .approval: return []
        }
    }
}

extension WorkflowStep: Decodable {
    private static let types = ["agent", "tool", "switch", "wait", "approval", "parallel"]

    package init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        let types = try Self.types.filter(fields.has)
        guard types.count == 1 else {
            throw decoder.error("must have exactly one of \(Self.types.joined(separator: ", "))")
        }
        let name = try fields.required("name", as: String.self)
        guard name.isIdentifier(bytesMax: 128, punctuation: "_-. ") else {
            throw fields.error("name", "is not a valid name", hint: "use letters, digits, '_', '-', '.' and spaces")
        }
        try fields.ignoreUnsupported("context_transform", "strict_conditions")
        try self.init(name: name, Self.action(types[0], of: name, fields), fields)
    }

    /// Reads the fields that steps and links share.
    init(name: String, _ action: Action, _ fields: FieldReader) throws {
        let when = try fields.template("when")
        if let when { fields.check(condition: when) }
        let onError: OnError =
            switch try fields.optional("on_error", as: String.self) {
            case nil, "fail", "stop": .stop
            case "continue": .continue
            case let target?: .goto(target)
            }
        self.init(
            name: name, action: action, when: when.map(Condition.template),
            retry: try fields.section("retry").map { try FlowNode.Retry($0, attempts: 1) }, onError: onError)
    }

    private static func action(_ type: String, of name: String, _ fields: FieldReader) throws -> Action {
        if type == "agent" { return .agent(try AgentCall(fields, input: "")) }
        if try fields.timeout() != nil {
            let hint = ["wait", "approval"].contains(type) ? "move it into \(type)" : "remove it"
            fields.refuse("timeout_seconds", "has no effect in a step that calls no agent", hint: hint)
        }
        switch type {
        case "tool": return .tool(try fields.agentName("tool"), arguments: try self.arguments(fields))
        case "switch":
            let cases: [Case] = try fields.required("switch")
            guard cases.count <= 64 else { throw fields.error("switch", "must list at most 64 cases") }
            return .switch(cases)
        case "parallel":
            if try fields.has("retry") {
                fields.refuse("retry", "has no effect on a parallel step", hint: "give it to the steps inside")
            }
            let steps: [WorkflowStep] = try fields.required("parallel")
            guard 1...32 ~= steps.count else { throw fields.error("parallel", "must list 1 to 32 steps") }
            return .parallel(steps)
        default:
            let question = try fields.requiredSection(type)
            // Not `ignoreUnsupported`, which would refuse stored definitions of `meshnode/v1`.
            if try question.optional("resume_key", as: String.self) != nil {
                question.warn("resume_key", "is not supported, and is ignored")
            }
            if type == "wait" { return .wait(timeout: try question.timeout()) }
            return .approval(
                Approval(
                    prompt: try question.template("prompt") ?? FlowExpression(text: "Approve the step \(name)?"),
                    approver: try question.optional("approver"), timeout: try question.timeout(),
                    onReject: try question.optional("on_reject"), approvers: try question.approvers()))
        }
    }

    /// Strings are templates, and other values are passed as they are.
    private static func arguments(_ fields: FieldReader) throws -> [String: Argument] {
        let values: [String: JSONValue] = try fields.optional("arguments") ?? [:]
        guard let section = try fields.section("arguments") else { return [:] }
        var arguments: [String: Argument] = [:]
        for (key, value) in values {
            _ = try section.has(key)
            let template = value.string == nil ? nil : try section.template(key)
            arguments[key] = template.map(Argument.template) ?? .constant(value)
        }
        return arguments
    }
}

extension WorkflowStep.AgentCall {
    /// `input` is the default of that field.
    init(_ fields: FieldReader, input: String) throws {
        self.init(
            name: try fields.agentName("agent"), input: try fields.template("input") ?? FlowExpression(text: input),
            timeout: try fields.timeout())
    }
}

extension WorkflowStep.Case: Decodable {
    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        self.target = try fields.required("goto")
        let isDefault = try fields.optional("default") ?? false
        self.when = isDefault ? nil : try fields.required("when", as: FlowExpression.Text.self).expression
        if let when = self.when { fields.check(condition: when) }
    }
}

extension FieldReader {
    fileprivate func template(_ key: String) throws -> FlowExpression? {
        try self.optional(key, as: FlowExpression.Text.self)?.expression
    }

    /// A comparison without braces is a constant text, which never holds.
    fileprivate func check(condition: FlowExpression) {
        let source = condition.source.lowercased()
        let isConstant = ["true", "false", "yes", "no", "1", "0"].contains(source)
        guard !isConstant, !source.contains("{{"), !source.contains("{%") else { return }
        self.refuse("when", "has no {{ }}, so it is text and never holds", hint: "write the condition as {{ ... }}")
    }

    fileprivate func timeout() throws -> Duration? {
        try self.duration("timeout_seconds", in: .milliseconds(1) ... .seconds(365 * 86_400))
    }
}

extension WorkflowStep {
    /// What a graph recognizes the step by in a run.
    package var firstStep: JSONValue? {
        switch self.action {
        case .agent(let call): ["name": .string(call.name)]
        case .tool(let name, _): ["name": .string(name)]
        case .wait, .approval: ["kind": "question"]
        case .switch: nil
        case .parallel(let steps): steps.sorted { $0.name < $1.name }.compactMap(\.firstStep).first
        }
    }
}
