public import MeshAPI
internal import MeshAstromesh
internal import MeshRuns

/// A flow as boxes and arrows, in JSON and in the languages of Mermaid and Graphviz.
public struct FlowGraph {
    /// Where an arrow begins, and its label.
    private typealias Exit = (node: Int, label: String)

    private var labels: [String] = []
    private var edges: [(from: Int, to: Int, label: String)] = []
    /// For each node that leaves a step in a run, the `name` or the `kind` of that step.
    private var steps: [Int: JSONValue] = [:]

    public init(_ spec: FlowSpec) {
        let start = self.node("input", after: [])
        let ends =
            switch spec.body {
            case .flow(let flow): self.add(flow, after: start)
            case .workflow(let workflow): self.add(workflow, after: start)
            }
        _ = self.node("output", after: ends)
    }

    /// The first node is the input, and the last the output. Edges name nodes by their index.
    public var json: JSONValue {
        let nodes = self.labels.enumerated().map { index, label -> JSONValue in
            ["label": .string(label), "step": self.steps[index] ?? .null]
        }
        let edges = self.edges.map { edge -> JSONValue in
            ["from": .integer(edge.from), "to": .integer(edge.to), "label": .string(edge.label)]
        }
        return ["nodes": .array(nodes), "edges": .array(edges)]
    }

    public var mermaid: String {
        func quoted(_ text: String) -> String {
            "\""
                + text.unicodeScalars.map { "\"#<>&`|".unicodeScalars.contains($0) ? "#\($0.value);" : "\($0)" }
                .joined() + "\""
        }
        let nodes = self.labels.enumerated().map { "    n\($0)[\(quoted($1))]\n" }
        let edges = self.edges.map {
            "    n\($0.from) -->\($0.label.isEmpty ? "" : "|\(quoted($0.label))|") n\($0.to)\n"
        }
        return "graph LR\n" + (nodes + edges).joined()
    }

    public var dot: String {
        func label(_ text: String) -> String {
            text.isEmpty
                ? ""
                : " [label=\"\(text.replacing(exactly: "\\", with: "\\\\").replacing(exactly: "\"", with: "\\\""))\"]"
        }
        let nodes = self.labels.enumerated().map { "    n\($0)\(label($1));\n" }
        let edges = self.edges.map { "    n\($0.from) -> n\($0.to)\(label($0.label));\n" }
        return "digraph {\n    rankdir=LR;\n    node [shape=box];\n" + (nodes + edges).joined() + "}\n"
    }

    private mutating func node(_ label: String, step: JSONValue? = nil, after exits: [Exit]) -> [Exit] {
        if let step { self.steps[self.labels.count] = step }
        self.labels.append(Self.shortened(label))
        self.connect(exits, to: self.labels.count - 1)
        return [(self.labels.count - 1, "")]
    }

    private mutating func connect(_ exits: [Exit], to node: Int) {
        for exit in exits { self.edges.append((exit.node, node, Self.shortened(exit.label))) }
    }

    /// A node from which labeled flows start. Returns the exits of all of them.
    private mutating func fork(_ label: String, _ flows: [(String, Flow)], after exits: [Exit]) -> [Exit] {
        let fork = self.node(label, after: exits)[0].node
        return flows.flatMap { self.add($0.1, after: [(fork, $0.0)]) }
    }

    private mutating func join(_ label: String, _ flows: [(String, Flow)], after exits: [Exit]) -> [Exit] {
        let ends = self.fork(label, flows, after: exits)
        return self.node("join", after: ends)
    }

    private mutating func add(_ flow: Flow, after exits: [Exit]) -> [Exit] {
        func named(_ flows: [String: Flow]) -> [(String, Flow)] {
            flows.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        }
        let parts = flow.parts.map { ("", $0) }
        // The next node is this flow's own.
        if let step = flow.step { self.steps[self.labels.count] = step }
        switch flow {
        case .agent(let name, _), .subflow(let name), .tool(let name): return self.node(name, after: exits)
        case .map(let expression): return self.node("map \(expression.source)", after: exits)
        case .steps(let flows): return flows.reduce(exits) { self.add($1, after: $0) }
        case .zip: return self.join("zip", parts, after: exits)
        case .all: return self.join("all", parts, after: exits)
        case .fields(let flows): return self.join("all", named(flows), after: exits)
        case .each: return self.join("each", parts, after: exits)
        case .atLeast(let count, _): return self.join("at least \(count)", parts, after: exits)
        case .race: return self.fork("race", parts, after: exits)
        case .branch(let cases, let key, let otherwise):
            let rest: [(String, Flow)] = otherwise.map { [("otherwise", $0)] } ?? []
            return self.fork("branch \(key?.source ?? "type")", named(cases) + rest, after: exits)
        case .branchOn(let test, let then, let otherwise):
            return self.fork("if \(test.label)", [("true", then), ("false", otherwise ?? .steps([]))], after: exits)
        case .filter(let test): return self.node("filter \(test.label)", after: exits)
        case .recover(let body, let other), .fallback(let body, let other):
            return self.fork("try", [("", body), ("error", other)], after: exits)
        case .retry(_, let retry): return self.fork("up to \(retry.attempts) attempts", parts, after: exits)
        case .divert(let side, let test):
            _ = self.add(side, after: exits.map { ($0.node, test.map { "divert if \($0.label)" } ?? "divert") })
            return exits
        case .andThen: return self.fork("and then", parts, after: exits)
        case .loop(let body, let limit, _):
            let start = self.node("loop, up to \(limit)", after: exits)
            let ends = self.add(body, after: start)
            self.connect(ends.map { ($0.node, "continue") }, to: start[0].node)
            return ends.map { ($0.node, "done") }
        case .mixture(let layers):
            return layers.reduce(exits) {
                self.add(.steps([.atLeast($1.quorum, $1.proposers), $1.aggregator]), after: $0)
            }
        case .sleep(let duration): return self.node("sleep \(duration)", after: exits)
        case .approval(let prompt, _), .ask(let prompt, _, _): return self.node("ask \(prompt.source)", after: exits)
        case .answeredBy(_, let question): return self.add(question, after: exits)
        case .receive(let name, _): return self.node("receive \(name)", after: exits)
        case .fail(let message):
            _ = self.node("fail \(message.source)", after: exits)
            return []
        }
    }

    private mutating func add(_ workflow: Workflow, after start: [Exit]) -> [Exit] {
        let first = self.labels.count
        for step in workflow.steps {
            let own = step.parallel.isEmpty ? step.firstStep : nil
            _ = self.node("\(step.name) (\(step.type))", step: own, after: [])
        }
        let jumpTargets = Set(workflow.steps.flatMap(\.targets))
        var exits = start
        var ends = [Exit]()
        for (index, step) in workflow.steps.enumerated() {
            self.connect(exits, to: first + index)
            exits = [(first + index, "")]
            for (target, label) in step.jumps {
                guard let position = workflow.steps.firstIndex(where: { $0.name == target }) else { continue }
                self.connect([(first + index, label)], to: first + position)
            }
            if jumpTargets.contains(step.name), index < workflow.steps.count - 1 {
                ends.append((first + index, "after goto"))
            }
            if !step.parallel.isEmpty {
                exits = step.parallel.flatMap {
                    self.node($0.name, step: $0.firstStep, after: [(first + index, "")])
                }
            }
        }
        return ends + exits
    }

    private static func shortened(_ text: String) -> String {
        let line = text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        return line.count > 64 ? String(line.prefix(61)) + "..." : line
    }
}

extension Flow {
    fileprivate var step: JSONValue? {
        switch self {
        case .agent(let name, _), .subflow(let name), .tool(let name), .filter(.agent(let name)),
            .branchOn(.agent(let name), _, _):
            ["name": .string(name)]
        case .sleep: ["kind": "sleep"]
        case .approval, .ask: ["kind": "question"]
        case .receive(let name, _): ["kind": "signal", "name": .string(name)]
        default: nil
        }
    }
}

extension Flow.Predicate {
    fileprivate var label: String {
        switch self {
        case .expression(let expression): expression.source
        case .agent(let name): name
        }
    }
}
