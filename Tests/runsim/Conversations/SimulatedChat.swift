import MeshAPI
import MeshRuns

/// One execution of a worker's function that returns `ctx.chat` with `tools_of`, `history`, `steer` and two tools of its own.
final class SimulatedChat: Execution, @unchecked Sendable {
    private typealias Fields = [String: JSONValue]
    private typealias Outcome = Result<JSONValue, AgentError>

    private static let ownTools = [PlannedCall.Tool.own, .ownAsking].map(\.rawValue)

    private let id: Int
    private let start: NodeFrame.Run
    /// The end of its term, by the worker's clock.
    private var until: Int64?
    /// What to do with the next answer, by the keys of the open steps and requests.
    private var waiting: [String: (NodeFrame.Answer) -> Void] = [:]
    private var keyCounts: [String: Int] = [:]
    private var offered: [JSONValue] = []
    private var callIDs: Set<String> = [""]
    private unowned let link: WorkerLink
    private unowned let worker: SimulatedWorker
    private unowned let scenario: ConversationScenario

    init(
        _ id: Int, _ start: NodeFrame.Run, on link: WorkerLink, of worker: SimulatedWorker,
        in scenario: ConversationScenario
    ) {
        self.id = id
        self.start = start
        self.link = link
        self.worker = worker
        self.scenario = scenario
    }

    func receive(_ frame: NodeFrame, until: Int64?) {
        self.until = until ?? self.until
        switch frame {
        case .run: self.listTools()
        case .stop: self.end("stopped", [:])
        case .answer(_, .canceled), .answer(_, .absent), .order, .note, .describe: break
        case .answer(let key, let answer): self.waiting.removeValue(forKey: key)?(answer)
        }
    }

    // MARK: The chat

    private func listTools() {
        let key = self.key("tools")
        self.request("mcp", key, ["agent": "desk", "all": true]) { [unowned self] outcome in
            guard let listing = self.value(of: outcome, at: key) else { return }
            let own = Self.ownTools.map { ["name": .string($0), "parameters": ["type": "object"]] as JSONValue }
            self.offered = own + (listing["tools"]?.array ?? [])
            self.ask(
                [ChatMessage(.system, SimulatedModel.prompt), ChatMessage(.user, self.start.input.text)], after: nil)
        }
    }

    private func ask(_ messages: [ChatMessage], after previous: String?) {
        let key = self.key("model")
        var fields: Fields = [
            "model": "desk", "tools_of": "desk", "tools": .array(self.offered),
            "messages": JSONValue(encoding: messages),
            "history": 50, "history_blocks": true, "steer": true, "recall": true, "stream": true,
            "digest": .string("chat." + digest(self.start.input.text)),
        ]
        fields["after"] = previous.map(JSONValue.string)
        self.request("chat", key, fields) { [unowned self] outcome in
            guard let reply = self.value(of: outcome, at: key) else { return }
            guard let calls = try? JSON.decode([ToolCall].self, from: JSON.encode(reply["calls"] ?? .null)) else {
                return self.end("finish", ["output": reply["text"] ?? ""])
            }
            self.perform(self.withUniqueIDs(calls), of: key, leavingRecall: reply["recall"] == true)
        }
    }

    private func perform(_ calls: [ToolCall], of step: String, leavingRecall: Bool) {
        let due = calls.indices.filter { !leavingRecall || calls[$0].name != "recall" }
        var results: [Int: ChatMessage] = [:]
        let askIfComplete = { [unowned self] in
            guard results.count == due.count else { return }
            self.ask([ChatMessage(.assistant, "", toolCalls: calls)] + due.compactMap { results[$0] }, after: step)
        }
        askIfComplete()
        for index in due {
            let call = calls[index]
            let serves: Fields = ["serves": ["step": .string(step), "index": .integer(index)]]
            self.perform(call, with: self.scenario.kind == .oldWorker ? [:] : serves) { outcome in
                let text =
                    switch outcome {
                    case .success(let value): value.text
                    case .failure(let error): "Error: \(error)"
                    }
                results[index] = ChatMessage(.tool, text, toolCallID: call.id, toolName: call.name)
                askIfComplete()
            }
        }
    }

    private func perform(_ call: ToolCall, with serves: Fields, then next: @escaping (Outcome) -> Void) {
        let isPython = self.scenario.isPython
        let key = isPython ? self.key(call.name) : self.key("tool." + call.name, counter: "tool")
        let name = JSONValue.string(call.name)
        guard Self.ownTools.contains(call.name), let planned = self.scenario.tools.call(in: call.arguments) else {
            let fields: Fields = ["agent": "desk", "all": true, "server": name, "call": JSONValue(encoding: call)]
            return self.request("mcp", key, fields.merging(serves) { $1 }, then: next)
        }
        var fields: Fields = [
            "kind": "tool", "name": name, "parks": true,
            "purpose": ["kind": "tool", "name": name, "arguments": .string(call.arguments)],
        ]
        if !isPython { fields["digest"] = .string(digest(call.arguments)) }
        // The Python SDK records a tool's result as JSON text.
        self.step(key, fields.merging(serves) { $1 }) { [unowned self] done in
            self.body(of: planned, at: key) { done($0.map { isPython ? .string($0.json) : $0 }) }
        } then: { outcome in
            next(outcome.map { isPython ? (try? JSON.decode(JSONValue.self, from: $0.text.utf8)) ?? $0 : $0 })
        }
    }

    private func body(of call: PlannedCall, at key: String, then done: @escaping (Outcome) -> Void) {
        guard call.needsApproval else { return self.act(call, then: done) }
        let question: Fields = ["prompt": .string("Do \(call.marker)?"), "schema": ["type": "boolean"]]
        self.request("ask", key + "/ask#0", question) { [unowned self] answer in
            guard (try? answer.get())?["input"] == true else { return done(answer.map { _ in "rejected" }) }
            let fields: Fields = ["kind": "step", "name": "act", "once": true, "digest": "step"]
            self.step(key + "/act#0", fields, body: { self.act(call, then: $0) }, then: done)
        }
    }

    private func act(_ call: PlannedCall, then done: @escaping (Outcome) -> Void) {
        self.scenario.tools.execute(call)
        self.worker.ambush(self.link, besideCancel: false)
        self.finish(call, after: self.scenario.tools.duration, then: done)
    }

    /// Only its link keeps an execution alive, so nothing happens after its end.
    private func finish(_ call: PlannedCall, after milliseconds: Int, then done: @escaping (Outcome) -> Void) {
        self.worker.after(milliseconds) { [weak self] in
            guard let self, self.link.executions[self.id] != nil, !self.scenario.world.isOver else { return }
            guard call.holds, self.scenario.model.holds(at: .tool) else { return done(.success(.string(call.result))) }
            self.finish(call, after: 50, then: done)
        }
    }

    private func withUniqueIDs(_ calls: [ToolCall]) -> [ToolCall] {
        calls.map { given in
            var call = given
            if self.callIDs.contains(call.id) { call.id = "call_\(self.callIDs.count)_0" }
            self.callIDs.insert(call.id)
            return call
        }
    }

    /// An error ends the function.
    private func value(of outcome: Outcome, at key: String) -> JSONValue? {
        if case .failure(let error) = outcome {
            self.end("finish", ["error": JSONValue(encoding: FrameFailure(error)), "step": .string(key)])
        }
        return try? outcome.get()
    }

    // MARK: Frames

    private func key(_ name: String, counter: String? = nil) -> String {
        let count = self.keyCounts[counter ?? name] ?? 0
        self.keyCounts[counter ?? name] = count + 1
        return "chat#0\(self.scenario.isPython ? "/" : ".")\(name)#\(count)"
    }

    private func step(
        _ key: String, _ planned: Fields, body: @escaping (@escaping (Outcome) -> Void) -> Void,
        then next: @escaping (Outcome) -> Void
    ) {
        let execute = { [unowned self] in
            body { [unowned self] outcome in
                var fields: Fields = ["clock": .integer(Int(self.worker.clock))]
                switch outcome {
                case .success(let value): fields["value"] = value
                case .failure(let error): fields["error"] = JSONValue(encoding: FrameFailure(error))
                }
                self.send("end", key, fields)
                self.waiting[key] = { next($0.outcome ?? outcome) }
            }
        }
        var fields = planned
        fields["clock"] = .integer(Int(self.worker.clock))
        if planned["once"] == nil, self.isGranted(key) { fields["begun"] = true }
        self.send("step", key, fields)
        guard fields["begun"] == nil else { return execute() }
        self.waiting[key] = { $0.outcome.map(next) ?? execute() }
    }

    private func isGranted(_ key: String) -> Bool {
        guard let grant = self.start.grant, let order = self.start.order, let until = self.until else { return false }
        return self.worker.clock < until && !self.link.isDraining && !grant.ask.contains("tool")
            && !order.ended.contains(key) && !order.open.contains(key)
    }

    private func request(_ type: String, _ key: String, _ fields: Fields, then next: @escaping (Outcome) -> Void) {
        self.send(type, key, fields)
        self.waiting[key] = { next($0.outcome ?? .success(.null)) }
    }

    private func send(_ type: String, _ key: String?, _ fields: Fields) {
        var frame = JSONObject(fields)
        frame["id"] = .integer(self.id)
        frame["type"] = .string(type)
        frame["key"] = key.map(JSONValue.string)
        self.link.post(JSON.encode(JSONValue.object(frame)), of: self.id)
    }

    private func end(_ type: String, _ fields: Fields) {
        self.send(type, nil, fields)
        self.waiting = [:]
        self.link.executions[self.id] = nil
        self.worker.closeIfDrained(self.link)
    }
}
