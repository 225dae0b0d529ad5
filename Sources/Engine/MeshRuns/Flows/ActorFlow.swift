package import MeshAPI
internal import MeshDocuments

/// A flow as everything-is-an-actor writes it: the JSON of its `to_dict`, or its YAML form.
///
/// The two forms share their fields: `{type: Loop, body: F}` is `{loop: {body: F}}`. Its `each` is our `zip`.
package struct ActorFlow: Decodable {
    private static let types = [
        "Agent", "FlatMap", "Zip", "ZipAll", "Broadcast", "Race", "AtLeast", "Branch", "FallbackTo", "RecoverWith",
        "Loop", "LoopWithState", "Notify", "Tap", "Guard",
    ]
    /// A YAML key, its type, and a field that our own node of that name never has.
    private static let mappings = [
        ("agent", "Agent", "name"), ("at_least", "AtLeast", "n"), ("loop", "Loop", "body"),
        ("fallback_to", "FallbackTo", "source"), ("recover_with", "RecoverWith", "source"),
        ("notify", "Notify", "source"), ("tap", "Tap", "source"), ("guard", "Guard", "source"),
    ]
    private static let lists = ["steps", "each", "all", "race"]
    /// Python's types, by the names that `branch` gives to JSON values.
    private static let jsonTypes = [
        "str": "string", "int": "number", "float": "number", "bool": "boolean", "list": "array", "tuple": "array",
        "dict": "object", "NoneType": "null",
    ]

    package let node: FlowNode

    /// Whether any part of the flow has a form that only everything-is-an-actor has.
    package static func isUsed(in flow: JSONValue) -> Bool {
        if let parts = flow.array { return parts.contains(where: self.isUsed) }
        return flow["type"] != nil || flow["flow"] != nil && flow["steps"] != nil || self.mapping(in: flow) != nil
            || self.lists.contains { flow[$0].map { $0.array != nil && self.isUsed(in: $0) } ?? false }
    }

    private static func mapping(in flow: JSONValue) -> (key: String, type: String)? {
        // Our `branch` may have cases of these names, but then the second is a flow.
        if let cases = flow["branch"]?["mapping"]?.object, flow["branch"]?["source"] != nil,
            !cases.keys.contains(where: FlowNode.nodes.contains)
        {
            return ("branch", "Branch")
        }
        return self.mappings.first { flow[$0.0]?[$0.2] != nil }.map { ($0.0, $0.1) }
    }

    package init(from decoder: any Decoder) throws {
        let json = try JSONValue(from: decoder)
        // Reading the whole value has marked all its fields as known. Stored flows may have others, so these only warn.
        func warnOfFields(except known: [String]) {
            for key in (json.object.map { Array($0.keys) } ?? []).sorted() where !known.contains(key) {
                decoder.warn("is not supported, and is ignored", at: [key])
            }
        }
        if json.array != nil {
            self.node = .steps(try [ActorFlow](from: decoder).map(\.node))
        } else if json["type"] != nil {
            let fields = try FieldReader(decoder)
            let type = try fields.requiredChoice("type", among: Self.types)
            self.node = try Self.node(type, fields)
            let known =
                switch type {
                case "Agent": ["name", "cls", "timeout"]
                case "FlatMap": ["first", "next"]
                case "Zip": ["left", "right"]
                case "AtLeast": ["n", "flows"]
                case "Branch": ["source", "mapping"]
                case "FallbackTo": ["source", "fallback"]
                case "RecoverWith": ["source", "handler"]
                case "Loop": ["body", "max_iter"]
                case "LoopWithState": ["body", "max_iter", "init_state"]
                case "Notify", "Tap": ["source", "side"]
                case "Guard": ["source", "check"]
                default: ["flows"]
                }
            warnOfFields(except: known + ["type"])
        } else if let (key, type) = Self.mapping(in: json) {
            self.node = try Self.node(type, FieldReader(decoder).requiredSection(key))
            warnOfFields(except: [key])
        } else if let key = Self.lists.first(where: { json[$0]?.array != nil }), json["concurrency"] == nil {
            let fields = try FieldReader(decoder)
            // A whole file begins with the flow's name.
            if key == "steps" { _ = try fields.optional("flow", as: String.self) }
            warnOfFields(except: key == "steps" ? [key, "flow"] : [key])
            self.node =
                switch key {
                case "steps": try fields.required(key, as: ActorFlow.self).node
                case "each": .zip(try Self.flows(key, fields))
                case "all": .all(try Self.flows(key, fields))
                default: .race(try Self.flows(key, fields))
                }
        } else {
            self.node = try FlowNode(from: decoder)
            if json["agent"] != nil { warnOfFields(except: ["agent", "timeout"]) }
            if json["flow"] != nil { warnOfFields(except: ["flow"]) }
        }
    }

    private static func node(_ type: String, _ fields: FieldReader) throws -> FlowNode {
        func flow(_ key: String) throws -> FlowNode { try fields.required(key, as: ActorFlow.self).node }
        func limit() throws -> Int {
            try fields.integer("max_iter", in: 1...FlowNode.iterationsMax) ?? FlowNode.iterationsDefault
        }
        switch type {
        case "Agent":
            return .agent(
                try fields.agentName(fields.has("name") ? "name" : "cls"),
                timeout: try fields.duration("timeout", in: FlowNode.durations))
        case "FlatMap": return try self.sequence(flow("first"), flow("next"))
        case "Zip": return .zip(try [flow("left"), flow("right")])
        case "ZipAll": return .zip(try self.flows("flows", fields))
        case "Broadcast": return .all(try self.flows("flows", fields))
        case "Race": return .race(try self.flows("flows", fields))
        case "AtLeast":
            let flows = try self.flows("flows", fields)
            return .atLeast(try fields.integer("n", in: 1...flows.count) ?? fields.required("n"), flows)
        case "Branch": return try self.sequence(flow("source"), self.branch(fields))
        case "FallbackTo": return .fallback(try flow("source"), to: try flow("fallback"))
        case "RecoverWith": return .recover(try flow("source"), handler: try flow("handler"))
        case "Loop": return .loop(try flow("body"), iterationsMax: try limit())
        case "LoopWithState":
            let state = try fields.optional("init_state") ?? JSONValue.null
            return .loop(try flow("body"), iterationsMax: try limit(), state: state)
        case "Notify": return try self.sequence(flow("source"), .divert(flow("side")))
        case "Tap": return try self.sequence(flow("source"), .andThen(flow("side")))
        default:
            guard case .agent(let check, _) = try flow("check") else {
                throw fields.error("check", "must be one agent", hint: "apply the check as a flow, and name that")
            }
            return try self.sequence(flow("source"), .filter(.agent(check)))
        }
    }

    private static func flows(_ key: String, _ fields: FieldReader) throws -> [FlowNode] {
        let flows = try fields.required(key, as: [ActorFlow].self).map(\.node)
        guard 1...FlowNode.branchesMax ~= flows.count else {
            throw fields.error(key, "must list 1 to \(FlowNode.branchesMax) flows")
        }
        return flows
    }

    private static func sequence(_ flows: FlowNode...) -> FlowNode {
        .steps(flows.flatMap { if case .steps(let steps) = $0 { steps } else { [$0] } })
    }

    /// Every value is an instance of Python's `object`.
    private static func branch(_ fields: FieldReader) throws -> FlowNode {
        var mapping = try fields.required("mapping", as: [String: ActorFlow].self).mapValues(\.node)
        let otherwise = mapping.removeValue(forKey: "object")
        var cases: [String: FlowNode] = [:]
        for (type, flow) in mapping {
            let name = self.jsonTypes[type] ?? type
            guard cases.updateValue(flow, forKey: name) ?? flow == flow else {
                throw fields.error("mapping", "has two types that are both a JSON \(name)", hint: "keep one of them")
            }
        }
        return .branch(cases, otherwise: otherwise)
    }
}
