import Foundation
import Logging
import Testing

@testable import Mesh

private struct Purse: TypedActor {
    struct Coins: Codable {
        var balance = 0
        var owner: String? = "nobody"
        var rate = 1.0
    }

    static let path = "/purses/{user}"
    static let initialState = Coins()
    static let methods: [any ActorMethod.Type] = [Add.self, Act.self, Look.self]
    static let privateMethods = [Undo.self]
    static let version = "2"
    static let turnPolicy = TurnPolicy(timeout: .seconds(3), retry: .init(attempts: 2))

    func migrate(_ state: inout [String: JSONValue], from version: String?) {
        state["balance"] = state.removeValue(forKey: "cents") ?? state["balance"]
    }
}

private struct Add: ActorMethod {
    typealias Actor = Purse
    typealias Reply = Int
    var amount: Int
    var note: String?

    func run(_ context: inout Purse.Context) -> Int {
        context.state.balance += self.amount
        return context.state.balance
    }
}

private struct Act: ActorCommand {
    enum Deed: String, Codable, CaseIterable {
        case refuse, fail, overflow, disown, delete, send, time, start, stray, misaddress, ask, hang, plan, passOn
    }
    var deed: Deed

    func run(_ context: inout Purse.Context) async throws {
        switch self.deed {
        case .refuse:
            context.state.balance = 99
            throw ActorRefusal("no_funds", "too low", hint: "pay in", details: ["short": 1])
        case .fail: throw AgentError("not_found", "from elsewhere")
        case .overflow: context.state.rate = .infinity
        case .disown: context.state.owner = nil
        case .delete: context.deleteState()
        case .send: try context.send(Add(amount: 1), to: "b/c", after: .seconds(1), onError: Undo())
        case .time:
            try context.setTimer("\u{E9}", Undo(), after: .seconds(1), replace: false)
            try context.setTimer("\u{E9}", Undo(), after: .seconds(9), replace: false)
            context.cancelTimer("e\u{301}")
            try context.setTimer("e\u{301}", Undo(), every: .seconds(2), replace: false)
        case .start: context.state.owner = try context.start(AgentReference<Int, Int>("review"), 5, onReply: Undo())
        case .stray: try context.setTimer("t", Stray(), after: .zero)
        case .misaddress: try context.send(Add(amount: 1), to: "")
        case .ask: try await NodeClient(nodes: .data("/nonexistent")).actor(Purse.self, "b").ask(Add(amount: 1))
        case .plan:
            try context.setTimer("a", Undo(), atMillisecondsSince1970: 5_000)
            try context.setTimer("b", Undo(), cron: "0 9 * * *")
        case .passOn: if let error = context.error { throw error }
        case .hang:
            hangs.add(())
            _ = await Task { try await release.take().count }.result
        }
    }
}

private struct Look: ActorMethod {
    static let isReadOnly = true
    var deed: Act.Deed?

    func run(_ context: inout Purse.Context) async throws -> Int {
        if let deed = self.deed { let _: Void = try await Act(deed: deed).run(&context) }
        return context.state.balance
    }
}

private let (hangs, release) = (Inbox<Void>(), Inbox<Void>())

private struct Undo: ActorMethod {
    func run(_ context: inout Purse.Context) -> String {
        context.error?.code ?? (try? context.reply(as: String.self)) ?? "timer"
    }
}

private struct Stray: ActorCommand {
    func run(_ context: inout Purse.Context) {}
}

private struct Mistaken: TypedActor {
    static let path = "/mistaken"
    static let initialState = Purse.Coins()
    static let methods = [Add.self]
}

private struct Plain: VirtualActor {
    static let path = "/purses/{user}"
    static let turnPolicy = TurnPolicy(timeout: .seconds(2))
    let initialState = 0

    func receive(_ text: String, context: inout Context) throws -> NoReply {
        if text == "refuse" { throw ActorRefusal("closed", "it is closed") }
        if text == "fail" { throw AgentError("broken", "it broke", hint: "fix it", details: ["part": 7]) }
        if text == "much" { throw AgentError("x", "x", details: ["x": .string(String(repeating: "x", count: 20_000))]) }
        for name in ["\u{E9}", "e\u{301}"] { try context.setTimer(name, after: .zero) }
        return NoReply()
    }
}

/// The node's side of one activation.
private final class Turns: FrameSink {
    let frames = Inbox<JSONValue>()

    func waitForRoom() {}

    func send(encoded bytes: [UInt8]) {
        #expect(throws: Never.self) { self.frames.add(try JSONDecoder().decode(JSONValue.self, from: Data(bytes))) }
    }

    func activation(of actor: ServedActor) throws -> WorkerActivation {
        let setup = WorkerSetup(
            hello: [:], agents: [:], actors: ["a": actor], client: try NodeClient(nodes: .data("/nonexistent")),
            drainTimeout: .zero, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        return WorkerActivation(["id": 7, "actor": "a", "path": "/purses/ann"], writer: self, setup: setup)
    }
}

private func act(_ deed: String) -> JSONValue { call("act", ["deed": .string(deed)]) }

/// The answer frame of a first turn. The `newer` versions are compatible.
private func first(_ frame: [UInt8], newer: [String] = []) async throws -> JSONValue {
    var activation = try ServedActor(typed: Purse()).activate(
        "/purses/ann", NewerVersions(all: newer, compatible: newer))
    return try await activation.take(frame)
}

@Suite("Typed actors", .timeLimit(.minutes(1)))
struct TypedActorTests {
    @Test("the contract lists the public methods with their schemas")
    func contract() throws {
        let contract = JSONValue(.object(try ServedActor(typed: Purse()).contract))
        let optionalText: JSONValue = ["anyOf": [["type": "string"], ["type": "null"]]]
        let arguments: JSONValue = [
            "type": "object", "properties": ["amount": ["type": "integer"], "note": optionalText],
            "required": ["amount"], "additionalProperties": false,
        ]
        #expect(contract["methods"]?.array?.map { $0["name"] } == ["add", "act", "look"])
        #expect(contract["methods"]?.array?[2]["readonly"] == true)
        #expect(
            contract["methods"]?.array?[0] == [
                "name": "add", "input_schema": arguments, "output_schema": ["type": "integer"],
            ])
        #expect(contract["retry"] == ["attempts": 2, "factor": 3.0, "first_ms": 100, "max_ms": 300_000])
        #expect(contract["timeout_ms"] == 3_000)
        #expect(contract["state_schema"]?["properties"]?["owner"] == optionalText)
        #expect(throws: ActorError.self) { try ServedActor(typed: Mistaken()) }
    }

    @Test("a schema covers nested and recursive types, and allows what it cannot see")
    func schemas() {
        enum Size: String, Codable, CaseIterable { case small, large }
        enum Hidden: String, Codable { case one }
        struct Tree: Codable {
            var size: Size
            var id: UUID
            var children: [Tree]
            var hidden: Hidden
            var unseen: Int
        }
        let properties: JSONValue = [
            "size": ["enum": ["small", "large"]], "id": [:], "children": ["type": "array", "items": [:]], "hidden": [:],
        ]
        let schema: JSONValue = [
            "type": "object", "properties": properties, "required": ["size", "id", "children", "hidden"],
        ]
        #expect(JSONValue(DerivedSchema.ofArguments(Tree.self)) == schema)
        #expect(DerivedSchema.firstUnknown(of: ["unseen", "other"], in: Tree.self) == "other")
        #expect(DerivedSchema.firstUnknown(of: ["any"], in: [String: Int].self) == nil)
        #expect(DerivedSchema.firstUnknown(of: ["any"], in: Undo.self) == "any")
        #expect(DerivedSchema.of([Decimal].self)["items"] == ["type": "number"])
        #expect(DerivedSchema.of(URL.self) == ["type": "string"])
    }

    @Test(
        "a wrong call is refused, and the error names the cause",
        arguments: [
            (call("add"), "invalid_input", "'amount'"), (call("add", ["amount": "1"]), "invalid_input", "amount"),
            (call("add", ["amount": 1, "amuont": .null]), "invalid_input", "'amuont'"),
            (call("add", [1]), "invalid_input", "not an object"), (call("undo"), "unknown_method", "add, act"),
            ("text", "unknown_method", "add, act"), (act("misaddress"), "invalid_input", "a key must have"),
        ] as [(JSONValue, String, String)])
    func wrongCalls(body: JSONValue, code: String, cause: String) async throws {
        let error = try #require(try await first(frame(body))["answer"]?["error"])
        #expect(error["code"]?.string == code && error["final"] == true)
        #expect(error["message"]?.text.contains(cause) == true)
    }

    @Test("only a refusal is final, and a failed turn leaves the state")
    func failures() async throws {
        var purse = try ServedActor(typed: Purse()).activate("/purses/ann", NewerVersions())
        let refusal: JSONValue = [
            "code": "no_funds", "message": "too low", "hint": "pay in", "details": ["short": 1], "final": true,
        ]
        #expect(
            try await purse.take(frame(act("refuse"))) == [
                "type": "answer", "id": 7, "answer": ["id": "m", "error": refusal],
            ])
        let faults = [
            "fail": "not_found", "overflow": "invalid_value", "stray": "handler_error", "ask": "not_permitted",
        ]
        for (deed, code) in faults {
            let error = try await purse.take(frame(act(deed)))["answer"]?["error"]
            #expect(error?["code"]?.string == code && error?["final"] == false)
        }
        #expect(try await purse.take(frame(call("add", ["amount": 1])))["answer"]?["reply"] == 1)
        let error = try await purse.take(frame(call("add", ["amount": 1]), state: ["balance": "x"]))["answer"]?["error"]
        #expect(error?["code"] == "invalid_state" && error?["final"] == false)
    }

    @Test("each field is one key, and unknown keys stay")
    func state() async throws {
        var purse = try ServedActor(typed: Purse()).activate("/purses/ann", NewerVersions())
        #expect(try await purse.take(frame(call("add", ["amount": 0])))["set"] == nil)
        let add = call("add", ["amount": 2])
        #expect(
            try await purse.take(frame(add))["set"] == ["balance": 2, "owner": "nobody", "rate": 1, "$version": "2"])
        #expect(try await purse.take(frame(act("disown")))["set"] == ["owner": .null])
        #expect(try await purse.take(frame(add))["set"] == ["balance": 4])
        let answer = try await purse.take(frame(add, state: ["$version": "2", "extra": 1, "owner": "bob"]))
        #expect(answer["set"] == ["balance": 2, "rate": 1] && answer["delete"] == nil)
        let deleted = try await purse.take(frame(act("delete")))["delete"]?.array?.map(\.text)
        #expect(deleted?.sorted() == ["$version", "balance", "extra", "owner", "rate"])
    }

    @Test("the state of an older version migrates, and that of a compatible newer one does not")
    func migration() async throws {
        let turn = frame(call("add", ["amount": 1]), state: ["$version": "3", "cents": 5, "owner": "bob", "rate": 2])
        let (older, newer) = (try await first(turn), try await first(turn, newer: ["3"]))
        #expect(older["set"] == ["balance": 6, "$version": "2"] && older["delete"] == ["cents"])
        #expect(newer["set"] == ["balance": 1] && newer["delete"] == nil)
        #expect(older["converted"] == nil && newer["converted"] == nil)
    }

    @Test("no method runs on a state that a newer version has migrated", arguments: ["add", "look", "absent"])
    func newerState(method: String) async throws {
        let versions = NewerVersions(["newer_versions": ["3", "4"], "compatible_versions": ["3"]])
        var purse = try ServedActor(typed: Purse()).activate("/purses/ann", versions)
        let answer = try await purse.take(frame(call(method), state: ["$version": "4", "cents": 5]))
        #expect(answer["answer"]?["error"]?["code"] == "newer_state" && answer["answer"]?["error"]?["final"] == false)
        #expect(purse.hasFaulted && answer["set"] == nil)
    }

    @Test("a postponed turn warns of dead letters until the mesh is upgraded", arguments: [false, true])
    func deadLetterWarning(hasLives: Bool) async throws {
        let link = ActivationLink(["lives": .bool(hasLives)])
        let versions = NewerVersions(["newer_versions": ["4"]])
        var purse = try ServedActor(typed: Purse()).activate("/purses/ann", versions, link: link)
        let answer = try await purse.take(frame(call("add"), state: ["$version": "4", "cents": 5]))
        let message = try #require(answer["answer"]?["error"]?["message"]?.string)
        #expect(message.hasSuffix("'meshnode deadletters replay' after the upgrade") != hasLives)
    }

    @Test("a state that does not fit after a rollback names the version that has stored it")
    func unreadableAfterRollback() async throws {
        let turn = frame(call("add", ["amount": 1]), state: ["$version": "3", "balance": "many"])
        let hint = try await first(turn, newer: ["3"])["answer"]?["error"]?["hint"]
        let fixes = "deploy that version again, or repair the state with 'meshnode state set'"
        #expect(hint == .string("the newer version 3 has stored it; \(fixes)"))
    }

    @Test("an answer has the turn's messages, timers and runs")
    func effects() async throws {
        let undo = call("undo")
        let send: JSONValue = [
            "to": "/purses/b%2Fc", "body": call("add", ["amount": 1]), "after_ms": 1_000, "on_error": undo,
        ]
        #expect(try await first(frame(act("send")))["answer"]?["send"] == [send])
        let timers: JSONValue = [
            ["name": "e\u{301}", "every_ms": 2_000, "body": undo],
            ["name": "\u{E9}", "after_ms": 1_000, "body": undo, "replace": false],
        ]
        #expect(try await first(frame(act("time")))["answer"]?["timers"] == timers)
        let planned: JSONValue = [
            ["name": "a", "at_ms": 5_000, "body": undo], ["name": "b", "cron": "0 9 * * *", "body": undo],
        ]
        #expect(try await first(frame(act("plan")))["answer"]?["timers"] == planned)
        let started = try await first(frame(act("start")))
        #expect(started["answer"]?["start"] == [["agent": "review", "input": 5, "on_reply": undo]])
        #expect(started["set"]?["owner"] == "cb6f442805d1e7a89563a61edc8db936")
    }

    @Test("timers and callbacks reach private methods, and a missing one is a fault")
    func callbacks() async throws {
        let undo = call("undo")
        #expect(try await first(frame(undo, kind: "timer"))["answer"]?["reply"] == "timer")
        #expect(try await first(frame("yes", kind: "reply", callback: undo))["answer"]?["reply"] == "yes")
        #expect(
            try await first(frame(["code": "closed"], kind: "failure", callback: undo))["answer"]?["reply"] == "closed")
        #expect(try await first(frame("late", kind: "failure"))["answer"] == ["id": "m"])
        #expect(try await first(frame(call("gone"), kind: "timer"))["answer"]?["error"]?["final"] == false)
    }

    @Test("a callback that throws the error it was given refuses, and any other error is a fault")
    func rethrownError() async throws {
        let given: JSONValue = ["code": "closed", "message": "it is closed", "details": ["door": 1]]
        let passed = try await first(frame(given, kind: "failure", callback: act("passOn")))["answer"]?["error"]
        let refusal: JSONValue = [
            "code": "closed", "message": "it is closed", "hint": "", "details": ["door": 1], "final": true,
        ]
        #expect(passed == refusal)
        let other = try await first(frame(given, kind: "failure", callback: act("fail")))["answer"]?["error"]
        #expect(other?["final"] == false)
    }

    @Test("a virtual actor reports its errors in full, and loses no tick")
    func virtualActors() async throws {
        let actor = try ServedActor(virtual: AnyVirtualActor(Plain()))
        #expect(actor.contract["timeout_ms"] == 2_000 && actor.contract["retry"] == nil)
        var plain = try actor.activate("/purses/ann", NewerVersions())
        let fault: JSONValue = [
            "code": "handler_error", "message": "it broke; fix it", "hint": "fix it", "details": ["part": 7],
            "final": false,
        ]
        #expect(try await plain.take(frame("fail"))["answer"]?["error"] == fault)
        #expect(try await plain.take(frame("refuse"))["answer"]?["error"]?["final"] == true)
        #expect(try await plain.take(frame(5))["answer"]?["error"]?["final"] == true)
        #expect(try await plain.take(frame("much"))["answer"]?["error"]?["details"]?.object?.keys.first == "note")
        #expect(try await plain.take(frame("timers"))["answer"]?["timers"]?.array?.count == 2)
        #expect(
            try await plain.take(frame(.null, kind: "timer"))["answer"]?["error"]?["details"] == ["type": "ActorError"])
    }

    @Test("the id of a run derives from the turn's seed")
    func runSeed() async throws {
        func run(seed: JSONValue) async throws -> JSONValue? {
            try await first(frame(act("start"), with: ["run_seed": seed]))["set"]?["owner"]
        }
        #expect(try await run(seed: "m") == "cb6f442805d1e7a89563a61edc8db936")
        #expect(try await run(seed: "m") != run(seed: "other"))
    }

    @Test(
        "a read-only method is refused whatever it changes",
        arguments: ["overflow", "disown", "delete", "send", "time", "start"])
    func readOnly(deed: String) async throws {
        var purse = try ServedActor(typed: Purse()).activate("/purses/ann", NewerVersions())
        let look = frame(call("look", ["deed": .string(deed)]), state: ["$version": "2", "balance": 3])
        let error = try #require(try await purse.take(look)["answer"]?["error"])
        #expect(error["code"] == "read_only" && error["final"] == true)
        #expect(error["message"]?.text.hasPrefix("look of /purses/ann is read-only") == true)
        #expect(try await purse.take(frame(call("look")))["answer"]?["reply"] == 3)
    }

    @Test("a read stores a migration, and nothing else")
    func reads() async throws {
        let read: JSONValue = ["type": "answer", "id": 7, "answer": ["id": "m", "reply": 0]]
        for state in [[:], ["$version": "2", "rate": 2], ["$version": "3"]] as [JSONValue] {
            #expect(try await first(frame(call("look"), state: state), newer: ["3"]) == read)
        }
        var purse = try ServedActor(typed: Purse()).activate("/purses/ann", NewerVersions())
        let migrated = try await purse.take(frame(call("look"), state: ["cents": 0]))
        #expect(migrated["set"] == ["balance": 0, "$version": "2"] && migrated["delete"] == ["cents"])
        #expect(try await purse.take(frame(call("look"))) == read)
    }

    @Test("turns that were sent ahead run behind a refusal, and are dropped behind a fault")
    func turnsAhead() async throws {
        let node = Turns()
        let activation = try node.activation(of: ServedActor(typed: Purse()))
        let add = call("add", ["amount": 1])
        let turns = [(act("refuse"), false), (add, true), (act("fail"), true), (add, true), (add, false), (add, true)]
        for (body, isAhead) in turns { activation.receive(frame(body, with: ["ahead": .bool(isAhead)]), type: "turn") }
        let task = Task { await activation.serve() }
        defer { task.cancel() }
        var answers: [JSONValue?] = []
        while answers.count < 5 { answers += try await node.frames.take().map { $0["answer"] } }
        #expect(answers.map { $0?["reply"] ?? $0?["error"]?["code"] } == ["no_funds", 1, "not_found", 2, 3])
    }

    @Test("no queued turn begins after a drain or a stop", arguments: [true, false])
    func queuedTurns(isDrain: Bool) async throws {
        let node = Turns()
        let activation = try node.activation(of: ServedActor(typed: Purse()))
        activation.receive(frame(call("look")), type: "turn")
        activation.receive(frame(call("look"), with: ["ahead": true]), type: "turn")
        if isDrain { activation.drain() } else { activation.stop() }
        await activation.serve()
        #expect(try await node.frames.take().map { $0["type"] } == (isDrain ? ["answer", "stopped"] : ["stopped"]))
    }

    @Test("a turn that ignores its cancellation does not keep its activation from stopping")
    func hungTurn() async throws {
        let node = Turns()
        let activation = try node.activation(of: ServedActor(typed: Purse()))
        let task = Task { await activation.serve() }
        defer { release.finish() }
        activation.receive(frame(act("hang")), type: "turn")
        _ = try await hangs.take()
        task.cancel()
        await task.value
        #expect(try await node.frames.take() == [["type": "stopped", "id": 7]])
    }

    @Test("a body that is nested too deeply fails its turn", arguments: [true, false])
    func deepBody(isTyped: Bool) async throws {
        let node = Turns()
        let actor = try isTyped ? ServedActor(typed: Purse()) : ServedActor(virtual: AnyVirtualActor(Plain()))
        let activation = try node.activation(of: actor)
        let body = String(repeating: "[", count: 600) + #""]\"\\""# + String(repeating: "]", count: 600)
        activation.receive(
            Array(#"{"type":"turn","message":{"body":\#(body),"id":"m","kind":"ask"},"id":7}"#.utf8), type: "turn")
        await activation.serve()
        let frames = try await node.frames.take()
        #expect(frames[0]["answer"]?["id"] == "m" && frames[0]["answer"]?["error"]?["code"] == "invalid_input")
        #expect(frames[1] == ["type": "stopped", "id": 7])
    }
}
