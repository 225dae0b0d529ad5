internal import MeshAPI
internal import MeshCore
package import MeshDocuments
internal import MeshPlacement

// The written form of a flow: an agent's name, a list of steps, or a mapping with exactly one of `nodes`.
extension FlowNode: Decodable {
    package static let iterationsMax = 10_000
    static let branchesMax = 128
    static let durations = Duration.milliseconds(1) ... .seconds(365 * 86_400)
    static let nodes = [
        "agent", "flow", "tool", "map", "pure", "steps", "flat_map", "zip", "zip_all", "all", "each", "race",
        "at_least", "branch", "branch_on", "filter", "try", "retry", "divert_to", "and_then", "loop",
        "loop_with_state", "mixture", "sleep", "approval", "ask", "receive", "fail",
    ]

    /// Reads the written form.
    public init(from decoder: any Decoder) throws {
        if (try? decoder.unkeyedContainer()) != nil {
            self = .steps(try [FlowNode](from: decoder))
        } else if let fields = try? FieldReader(decoder) {
            let keys = try Self.nodes.filter(fields.has)
            if keys.isEmpty, ActorFlow.isUsed(in: try JSONValue(from: decoder)) {
                self = try ActorFlow(from: decoder).node
                return
            }
            guard keys.count == 1 else {
                throw decoder.error(
                    "must have exactly one of \((keys.isEmpty ? Self.nodes : keys).joined(separator: ", "))",
                    hint: "write steps that follow each other as a list")
            }
            self = try Self.node(keys[0], fields)
        } else {
            guard let name = try? String(from: decoder), ActorDefinition.isDottedName(name) else {
                throw decoder.error("must be the name of an agent, a list of steps or a mapping such as {map: input}")
            }
            self = .agent(name)
        }
    }

    private static func node(_ key: String, _ fields: FieldReader) throws -> FlowNode {
        func timeout() throws -> Duration? { try fields.duration("timeout", in: self.durations) }
        func text() throws -> FlowExpression { try fields.required(key, as: FlowExpression.Text.self).expression }
        func restricted(_ question: FlowNode) throws -> FlowNode {
            try fields.approvers().map { .answeredBy($0, question) } ?? question
        }
        switch key {
        case "agent": return .agent(try fields.agentName(key), timeout: try timeout())
        case "flow": return .subflow(try fields.agentName(key))
        case "tool": return .tool(try fields.agentName(key))
        case "map", "pure": return .map(try fields.required(key))
        case "steps", "flat_map": return .steps(try fields.required(key))
        case "zip", "zip_all": return .zip(try self.branches(key, fields, least: 2))
        case "all" where try fields.required(key, as: JSONValue.self).object != nil:
            let flows: [String: FlowNode] = try fields.required(key)
            guard flows.count <= self.branchesMax else {
                throw fields.error(key, "must have at most \(self.branchesMax) flows")
            }
            return .fields(flows)
        case "all": return .all(try self.branches(key, fields, least: 1))
        case "each":
            let concurrency = try fields.integer("concurrency", in: 1...self.branchesMax)
            if concurrency == nil, try fields.required(key, as: JSONValue.self).array?.count ?? 0 > 1 {
                fields.warn(
                    key,
                    "runs these flows one after the other for each element; write {each: {steps: [...]}} for that, or "
                        + "{zip: [...]} to give each flow its own element, as everything-is-an-actor's each does")
            }
            return .each(try fields.required(key), concurrency: concurrency ?? self.concurrencyDefault)
        case "race": return .race(try self.branches(key, fields, least: 2))
        case "at_least":
            let flows = try self.branches("flows", fields, least: 1)
            return .atLeast(try fields.integer(key, in: 1...flows.count) ?? 1, flows)
        case "branch":
            return .branch(
                try fields.required(key), by: try fields.optional("by"), otherwise: try fields.optional("otherwise"))
        case "branch_on":
            return .branchOn(
                try fields.required(key), then: try fields.required("then"), otherwise: try fields.optional("otherwise")
            )
        case "filter": return .filter(try fields.required(key))
        case "try": return try self.guarded(fields.required(key), fields)
        case "retry": return .retry(try fields.required(key), try Retry(fields, attempts: 3))
        case "divert_to": return .divert(try fields.required(key), when: try fields.optional("when"))
        case "and_then": return .andThen(try fields.required(key))
        case "loop", "loop_with_state":
            let limit = try fields.integer("max_iter", in: 1...self.iterationsMax) ?? self.iterationsDefault
            let state = key == "loop" ? nil : try fields.optional("init_state") ?? JSONValue.null
            return .loop(try fields.required(key), iterationsMax: limit, state: state)
        case "mixture":
            let layers: [Layer] = try fields.required(key)
            guard !layers.isEmpty else { throw fields.error(key, "must list at least one layer") }
            return .mixture(layers)
        case "sleep": return .sleep(try fields.duration(key, in: .zero...self.durations.upperBound) ?? .zero)
        case "approval": return try restricted(.approval(text(), timeout: timeout()))
        case "ask":
            let schema = try fields.optional("schema", as: JSONSchema.self)
            return try restricted(.ask(text(), schema: schema?.json ?? [:], timeout: timeout()))
        case "receive":
            let name = try fields.required(key, as: String.self)
            guard name.isSignalName else {
                throw fields.error(key, "is not a valid name for a signal", hint: String.signalNameRule)
            }
            return .receive(name, timeout: try timeout())
        default: return .fail(try text())
        }
    }

    private static func guarded(_ flow: FlowNode, _ fields: FieldReader) throws -> FlowNode {
        switch try ["recover", "recover_with", "fallback_to"].filter(fields.has) {
        case ["recover"]: .recover(flow, handler: .map(try fields.required("recover")))
        case ["recover_with"]: .recover(flow, handler: try fields.required("recover_with"))
        case ["fallback_to"]: .fallback(flow, to: try fields.required("fallback_to"))
        default: throw fields.error("try", "needs exactly one of recover, recover_with and fallback_to beside it")
        }
    }

    fileprivate static func branches(_ key: String, _ fields: FieldReader, least: Int) throws -> [FlowNode] {
        let flows: [FlowNode] = try fields.required(key)
        guard least...self.branchesMax ~= flows.count else {
            throw fields.error(key, "must list \(least) to \(self.branchesMax) flows")
        }
        return flows
    }
}

extension FlowNode.Predicate: Decodable {
    /// Reads an expression or `{agent: NAME}`.
    public init(from decoder: any Decoder) throws {
        if let fields = try? FieldReader(decoder) {
            self = .agent(try fields.agentName("agent"))
        } else {
            self = .expression(try FlowExpression(from: decoder))
        }
    }
}

extension FlowNode.Layer: Decodable {
    /// Reads the written form.
    public init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        let proposers = try FlowNode.branches("proposers", fields, least: 1)
        self.init(
            proposers: proposers, aggregator: try fields.required("aggregator"),
            quorum: try fields.integer("min_success", in: 1...proposers.count) ?? 1,
            timeout: try fields.duration("timeout", in: .milliseconds(1) ... .seconds(86_400)))
    }
}

extension FlowNode.Retry {
    package init(_ fields: FieldReader, attempts: Int) throws {
        self.init(
            attempts: try fields.integer("max_attempts", in: 1...100) ?? attempts,
            delay: try fields.duration("initial_delay_seconds", in: .zero ... .seconds(86_400)) ?? .seconds(1),
            isExponential: try fields.choice("backoff", among: ["fixed", "exponential"]) == "exponential",
            isFresh: try fields.optional("fresh") ?? false)
    }
}

extension FieldReader {
    package func agentName(_ key: String) throws -> String {
        let name = try self.required(key, as: String.self)
        guard ActorDefinition.isDottedName(name) else {
            throw self.error(
                key, "is not a valid name",
                hint: "use up to 63 letters, digits, '_', '.' and '-', beginning with a letter or digit")
        }
        return name
    }
}
