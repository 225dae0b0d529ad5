import Foundation
import Mesh
import ServiceLifecycle
import Testing

@Suite("Agents in process and on a node", WithNode(), .serialized, .timeLimit(.minutes(3)))
struct NodeTests {
    @Test("combinators keep the order of their calls", arguments: Place.allCases)
    func combinators(place: Place) async throws {
        #expect(try await place.ask(combining, 21) == [42, 0, 1, 2, 4, 10, 12, 14])
    }

    @Test("events name their parents", arguments: Place.allCases)
    func events(place: Place) async throws {
        let run = try await place.run(summing, 3)
        let events = try await run.filter { $0.kind != .step }.reduce(into: [AgentEvent]()) { $0.append($1) }
        let kinds: [AgentEvent.Kind] = [.started, .started, .chunk, .chunk, .chunk, .completed, .completed]
        let data: [JSONValue] = [3, 3, 0, 1, 2, [0, 1, 2], 3]
        let parents: [String?] = [nil, run.id, run.id, run.id, run.id, run.id, nil]
        try #require(events.map(\.kind) == kinds)
        #expect(events.map(\.data) == data)
        #expect(events.map(\.parentRun) == parents)
        #expect(events[2].agent == "Counting" && events[2].parentAgent == "summing")
        #expect(try events[5].value(as: [Int].self) == [0, 1, 2])
    }

    @Test("a reader that leaves a stream cancels the child", arguments: Place.allCases)
    func leftStream(place: Place) async throws { #expect(try await place.ask(summing, -3) == 3) }

    @Test("a race takes the first success, and an error cancels a sequence", arguments: Place.allCases)
    func cleanup(place: Place) async throws {
        let (raced, listed) = (Hanging.ticket(), Hanging.ticket())
        #expect(try await place.ask(racing, raced) == raced)
        #expect(await code { try await place.ask(failingSequence, listed) } == "gave_up")
        if place == .process { #expect(Hanging.ended.value.isSuperset(of: [raced, listed])) }
        try await eventually("the children have ended") { Hanging.ended.value.isSuperset(of: [raced, listed]) }
    }

    @Test("abort ends the whole tree", arguments: Place.allCases)
    func abort(place: Place) async throws {
        let ticket = Hanging.ticket()
        let run = try await place.run(parent, ticket)
        try await eventually("the child has started") { Hanging.started.value.contains(ticket) }
        try await run.abort()
        #expect(await code { try await run.output } == "canceled")
        #expect(try await run.status == .canceled)
        try await eventually("the child has ended") { Hanging.ended.value.contains(ticket) }
    }

    @Test("mistakes are errors with a code", arguments: Place.allCases)
    func mistakes(place: Place) async throws {
        #expect(
            try await place.ask(mistaken, 0) == [
                "invalid_argument", "handler_error", "not_found", "invalid_output", "timeout", "handler_error",
            ])
        #expect(await code { for try await _ in try await place.run(Failing(), 0) {} } == "handler_error")
    }

    @Test("a run waits for a person", arguments: Place.allCases)
    func question(place: Place) async throws {
        let run = try await place.run(approving, "hello")
        var text = ""
        for try await event in run {
            if event.kind == .chunk { text += try event.value(as: String.self) }
            guard event.kind == .inputRequired else { continue }
            #expect(try event.value(as: Question.self).prompt == "Publish?")
            #expect(try await run.questions.count == 1)
            #expect(await code { try await run.resume(with: "maybe") } == "invalid_argument")
            try await run.resume(with: true)
        }
        #expect(try await run.output == "hello!" && text == "hello")
    }

    @Test("flows and mixtures run", arguments: Place.allCases)
    func flows(place: Place) async throws {
        let input = place == .process ? 1 : 2
        #expect(try await place.ask(arithmetic, input) == "\(4 * input + 2)")
        try await eventually("the side flow has run") { diverted.value.contains(4 * input + 2) }
        #expect(await code { try await place.ask(arithmetic, 50) } == "filter_rejected")
        #expect(try await place.ask(panel, 3) == 26)
    }

    @Test("the node runs a flow's YAML")
    func appliedFlow() async throws {
        let flow = Flow<[Int], [Int]>.each(Doubler()).named("applied", timeout: .seconds(90))
        try flow.yaml.write(toFile: WithNode.directory + "/flow.yaml", atomically: true, encoding: .utf8)
        let apply = try WithNode.spawn("apply", "-f", WithNode.directory + "/flow.yaml")
        try await eventually("apply has ended") { !apply.isRunning }
        #expect(try await WithNode.client.ask(flow, [1, 2]) == [2, 4])
    }

    @Test("a reader continues after a cursor, and a key names one run")
    func client() async throws {
        let client = try WithNode.client
        let run = try await client.run(Counting(), 3, key: "once")
        let events = try await run.reduce(into: [AgentEvent]()) { $0.append($1) }
        let first = try #require(events.first { $0.kind == .chunk })
        let rest = client.attach(to: run.id, output: [Int].self, after: first.cursor)
        let chunks = try await rest.filter { $0.kind == .chunk }.reduce(into: [AgentEvent]()) { $0.append($1) }
        #expect(try chunks.last?.value(as: Int.self) == 2)
        #expect(
            try await client.attach(to: run.id, output: [Int].self, after: events.last?.cursor).output == [0, 1, 2])
        #expect(try await client.run(Counting(), 3, key: "once").id == run.id)
        #expect(await code { try await client.run(Counting(), 4, key: "once") } == "conflict")
        let files = [InputFile(name: "a.txt", bytes: [0x61])]
        #expect(try await client.ask(reading, "", files: files) == ["a.txt": [0x61]])
        #expect(await code { try await client.ask(AgentReference<String, Int>("Doubler"), "x") } == "invalid_argument")
        #expect(try await client.agents["Doubler"]?.tags == ["math"])
    }

    @Test("a virtual actor keeps its state, except that of a failed turn")
    func actors() async throws {
        let cart = try WithNode.client.actor(Cart.self, "ann b")
        try await cart.tell("tea")
        #expect(await code { try await cart.ask("") } == "handler_failed")
        #expect(try await cart.ask("milk") == ["tea", "milk"])
    }

    @Test("TCP needs the token, and a dead node is skipped")
    func tcp() async throws {
        let addresses = try JSONDecoder().decode(JSONValue.self, from: Data(WithNode.file("addresses.json").utf8))
        let url = "http://" + (try #require(addresses["http"]?.string)).replacing("http://", with: "")
        let missing = "unix:\(WithNode.directory)/missing.sock"
        let nodes = Nodes([missing, url], token: try WithNode.file("admin.token"))
        let echo = FunctionAgent("echo") { (text: String, _) in text }
        let long = String(repeating: "é\n", count: 30_000)
        try await WithNode.with(MeshWorker(agents: [echo], nodes: nodes, logger: quiet), serving: "echo") {
            let echoed = try await NodeClient(nodes: nodes).ask(echo, long)
            #expect(echoed == long)
        }
        let refused = MeshWorker(agents: [echo], nodes: Nodes([url], token: "wrong"), logger: quiet)
        #expect(await code { try await refused.run() } == "unauthenticated")
        #expect(await code { try await NodeClient(nodes: Nodes([missing])).agents } == "connection_failed")
    }

    @Test("a step that outlasts the drain's timeout is executed again on another worker")
    func drainTimeout() async throws {
        let (log, name) = (Shared<[String]>([]), "moving")
        func agent(_ worker: String) -> FunctionAgent<Int, [Int]> {
            FunctionAgent(name) { (_: Int, run) in
                let sum = try await run.stream(Counting(), -3) { try await $0.prefix(3).reduce(0, +) }
                let winner = try await run.race([Doubler()(2), Hanging()(0)])
                try await run.step("first") { _ in
                    log.change { $0.append("first on \(worker)") }
                    return true
                }
                try await run.step("second") { _ in
                    log.change { $0.append("second on \(worker)") }
                    if worker == "a" { try await Task.sleep(for: .seconds(600)) }
                    return true
                }
                return [sum, winner]
            }
        }
        let first = MeshWorker(
            agents: [agent("a")], nodes: WithNode.nodes, drainTimeout: .milliseconds(100), logger: quiet)
        let group = ServiceGroup(services: [first], logger: quiet)
        let serving = Task { try await group.run() }
        defer { serving.cancel() }
        try await eventually("the agent is registered") { try await WithNode.client.agents[name] != nil }
        let run = try await WithNode.client.run(agent("a"), 0)
        try await eventually("the second step has begun") { log.value.count == 2 }
        await group.triggerGracefulShutdown()
        try await serving.value

        let second = MeshWorker(agents: [agent("b")], nodes: WithNode.nodes, logger: quiet)
        #expect(try await WithNode.with(second, serving: name) { try await run.output } == [3, 4])
        #expect(log.value == ["first on a", "second on a", "second on b"])
    }
}
