public import MeshAPI

extension FlowNode: Encodable {
    /// Encodes ``json``.
    public func encode(to encoder: any Encoder) throws { try self.json.encode(to: encoder) }

    /// The shortest written form: defaults are left out.
    public var json: JSONValue {
        switch self {
        case .agent(let name, nil): .string(name)
        case .agent(let name, let timeout): mapping(["agent": .string(name), "timeout": timeout?.json])
        case .subflow(let name): ["flow": .string(name)]
        case .tool(let name): ["tool": .string(name)]
        case .map(let expression): ["map": .string(expression.taggedSource)]
        case .steps(let flows): flows.json
        case .zip(let flows): ["zip": flows.json]
        case .all(let flows): ["all": flows.json]
        case .fields(let flows): ["all": .object(flows.mapValues(\.json))]
        case .each(.steps(let flows), let limit) where flows.count > 1:
            mapping(["each": ["steps": flows.json], "concurrency": limit.unless(Self.concurrencyDefault)])
        case .each(let flow, let limit):
            mapping(["each": flow.json, "concurrency": limit.unless(Self.concurrencyDefault)])
        case .race(let flows): ["race": flows.json]
        case .atLeast(let count, let flows): ["at_least": .integer(count), "flows": flows.json]
        case .branch(let cases, let key, let otherwise):
            mapping([
                "branch": .object(cases.mapValues(\.json)), "by": key.map { JSONValue.string($0.taggedSource) },
                "otherwise": otherwise?.json,
            ])
        case .branchOn(let test, let then, let otherwise):
            mapping(["branch_on": test.json, "then": then.json, "otherwise": otherwise?.json])
        case .filter(let test): ["filter": test.json]
        case .recover(let flow, .map(let expression)): ["try": flow.json, "recover": .string(expression.taggedSource)]
        case .recover(let flow, let handler): ["try": flow.json, "recover_with": handler.json]
        case .fallback(let flow, let other): ["try": flow.json, "fallback_to": other.json]
        case .retry(let flow, let retry):
            mapping([
                "retry": flow.json, "max_attempts": retry.attempts.unless(3),
                "initial_delay_seconds": retry.delay == .seconds(1) ? nil : retry.delay.json,
                "backoff": retry.isExponential ? JSONValue.string("exponential") : nil,
                "fresh": retry.isFresh ? JSONValue.bool(true) : nil,
            ])
        case .divert(let side, let test): mapping(["divert_to": side.json, "when": test?.json])
        case .andThen(let flow): ["and_then": flow.json]
        case .loop(let body, let limit, let state):
            mapping([
                state == nil ? "loop" : "loop_with_state": body.json, "init_state": state == .null ? nil : state,
                "max_iter": limit.unless(Self.iterationsDefault),
            ])
        case .mixture(let layers): ["mixture": .array(layers.map(\.json))]
        case .sleep(let duration): ["sleep": duration.json]
        case .approval(let prompt, let timeout):
            mapping(["approval": .string(prompt.source), "timeout": timeout?.json])
        case .ask(let prompt, let schema, let timeout):
            mapping([
                "ask": .string(prompt.source), "schema": schema == .object([:]) ? nil : schema,
                "timeout": timeout?.json,
            ])
        case .answeredBy(let rule, let question):
            mapping(
                (question.json.object?.dictionary ?? [:]).mapValues(Optional.some).merging([
                    "approvers": rule.names.map { .array($0.map(JSONValue.string)) },
                    "exclude_owner": rule.excludesOwner ? true : nil, "end_user": rule.endUser.map(JSONValue.bool),
                ]) { $1 })
        case .receive(let name, let timeout): mapping(["receive": .string(name), "timeout": timeout?.json])
        case .fail(let message): ["fail": .string(message.source)]
        }
    }
}

private func mapping(_ members: [String: JSONValue?]) -> JSONValue { .object(members.compactMapValues(\.self)) }

extension FlowNode.Predicate {
    fileprivate var json: JSONValue {
        switch self {
        case .expression(let expression): .string(expression.taggedSource)
        case .agent(let name): ["agent": .string(name)]
        }
    }
}

extension FlowNode.Layer {
    fileprivate var json: JSONValue {
        mapping([
            "proposers": self.proposers.json, "aggregator": self.aggregator.json, "min_success": self.quorum.unless(1),
            "timeout": self.timeout?.json,
        ])
    }
}

extension [FlowNode] {
    fileprivate var json: JSONValue { .array(self.map(\.json)) }
}

extension Int {
    fileprivate func unless(_ standard: Int) -> JSONValue? { self == standard ? nil : .integer(self) }
}

extension Duration {
    /// In seconds, to the millisecond.
    fileprivate var json: JSONValue {
        let seconds = (self / .milliseconds(1)).rounded() / 1_000
        return Int(exactly: seconds).map(JSONValue.integer) ?? .number(seconds)
    }
}

extension FlowNode {
    package static let definitionKind = "Flow"

    /// A definition that has only this flow.
    package func document(named name: String) -> JSONValue {
        [
            "apiVersion": "meshnode/v1", "kind": .string(Self.definitionKind), "metadata": ["name": .string(name)],
            "spec": ["flow": self.json],
        ]
    }
}
