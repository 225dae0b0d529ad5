import Foundation
import Testing

import struct MeshAPI.JSONObject

@testable import Mesh

private protocol Sample: Codable, Sendable { init() }

/// An actor whose only methods execute a closure.
private struct Holder<State: Sample>: TypedActor {
    static var path: String { "/held" }
    static var name: String { "holder" }
    static var initialState: State { State() }
    static var methods: [any ActorMethod.Type] { [Change<State>.self, Read<State>.self] }

    let body: @Sendable (inout TypedActorContext<Holder>) throws -> Void
}

private struct Change<State: Sample>: ActorMethod {
    func run(_ context: inout TypedActorContext<Holder<State>>) throws -> State {
        let body = context.actor.body
        try body(&context)
        return context.state
    }
}

private struct Read<State: Sample>: ActorMethod {
    static var isReadOnly: Bool { true }

    func run(_ context: inout TypedActorContext<Holder<State>>) -> State { context.state }
}

/// The answer frame of a first turn.
private func turn<State: Sample>(
    _: State.Type, on state: JSONValue, method: String = "change",
    _ body: @escaping @Sendable (inout TypedActorContext<Holder<State>>) throws -> Void = { _ in }
) async throws -> JSONValue {
    var activation = try ServedActor(typed: Holder(body: body)).activate("/held", NewerVersions())
    return try await activation.take(frame(call(method), state: state))
}

private struct Basket: Sample {
    struct Line: Codable, Hashable {
        var sku: String
        var count = 1
    }

    struct Address: Codable {
        var city = ""
        var floor = 3
    }

    var lines: [Line] = []
    var saved: Set<Line> = []
    var address = Address()
}

private struct Renamed: Sample {
    private enum FormerKeys: CodingKey { case credit }
    private enum CodingKeys: CodingKey { case balance }

    var balance = 100

    init() {}

    init(from decoder: any Decoder) throws {
        self.balance =
            try decoder.container(keyedBy: CodingKeys.self).decodeIfPresent(Int.self, forKey: .balance)
            ?? decoder.container(keyedBy: FormerKeys.self).decodeIfPresent(Int.self, forKey: .credit) ?? 0
    }
}

private struct Cached: Sample {
    private enum CodingKeys: CodingKey { case total }

    var total = 0
    var memo = ""
}

private final class Tally: Sample, @unchecked Sendable { var count = 0 }

private struct Ledger: TypedActor {
    struct State: Codable { var total = Decimal(0) }

    static let path = "/ledger"
    static let initialState = State()
    static let methods = [Total.self]
    static let version = "2"
    static let isRollbackSafe = true

    func migrate(_ state: inout [String: JSONValue], from version: String?) {
        state["total"] = state.removeValue(forKey: "sum")
    }
}

private struct Total: ActorMethod {
    func run(_ context: inout Ledger.Context) -> String { context.state.total.description }
}

private struct Loose<State: Sample>: VirtualActor {
    static var path: String { "/loose" }
    let initialState = State()
    let body: @Sendable (Int, inout VirtualActorContext<Loose>) throws -> Void

    func receive(_ message: Int, context: inout VirtualActorContext<Loose>) throws -> NoReply {
        try self.body(message, &context)
        return NoReply()
    }

    func activation() throws -> any Activation {
        try ServedActor(virtual: AnyVirtualActor(self)).activate("/loose", NewerVersions())
    }
}

private func line(_ sku: String, _ count: Int = 1, paid: Int? = nil) -> JSONValue {
    var line: [String: JSONValue] = ["sku": .string(sku), "count": .integer(count)]
    line["paid"] = paid.map(JSONValue.integer)
    return .object(line)
}

extension JSONValue {
    fileprivate var reply: JSONValue? { self["answer"]?["reply"] }
    fileprivate var error: JSONValue? { self["answer"]?["error"] }
}

@Suite("The states of actors", .timeLimit(.minutes(1)))
struct StateTests {
    @Test("a turn fails if the next one would read another state, even if its JSON is unchanged")
    func lostProperty() async throws {
        let answer = try await turn(Cached.self, on: ["total": 1]) {
            $0.state.memo = "lost"
            $0.state.total += 1
        }
        #expect(answer.error?["message"]?.text.contains("'memo'") == true && answer["set"] == nil)
        var loose = try Loose<Cached> { $1.state.memo = "lost" }.activation()
        #expect(try await loose.take(frame(1)).error?["message"]?.text.contains("'memo'") == true)
        let stored = try StoredState(.init(), of: Holder<Cached> { _ in }, newerVersions: [])
        #expect(throws: AgentError.self) { try stored.keys(after: Cached(memo: "lost"), isDeleted: false) }
    }

    @Test("a worker does not start with a default that is never decoded")
    func constantDefault() {
        struct Drawn: Sample {
            private enum CodingKeys: CodingKey { case id }
            let id = UUID()

            init() {}
            init(from decoder: any Decoder) {}
        }
        #expect(throws: AgentError.self) { try ServedActor(typed: Holder<Drawn> { _ in }) }
        #expect(throws: ActorError.self) { try Loose<Drawn> { _, _ in }.activation() }
    }

    @Test("messages, callbacks and the inputs of runs follow the rule")
    func effects() async throws {
        let lossy = Cached(memo: "lost")
        let sent = try await turn(Basket.self, on: [:]) { try $0.send(lossy, toPath: "/other") }
        let started = try await turn(Basket.self, on: [:]) { try $0.start(AgentReference<Cached, Int>("a"), lossy) }
        #expect(sent.error?["code"] == "invalid_value" && started.error?["code"] == "invalid_value")
        var loose = try Loose<Basket> { try $1.send(lossy, toPath: "/other") }.activation()
        #expect(try await loose.take(frame(1)).error?["message"]?.text.contains("'memo'") == true)
    }

    @Test("a change inside an object is stored, and no other turn shares the object")
    func objects() async throws {
        #expect(try await turn(Tally.self, on: ["count": 1]) { $0.state.count += 1 }["set"] == ["count": 2])
        let earlier = Shared<[Tally]>([])
        let holder = Holder<Tally> { context in
            let tally = context.state
            tally.count += 1
            earlier.change { $0.append(tally) }
            if earlier.value.count == 2 { throw ActorRefusal("no", "no") }
        }
        var typed = try ServedActor(typed: holder).activate("/held", NewerVersions())
        for stored in [1, nil, 2, 3] {
            #expect(try await typed.take(frame(call("change")))["set"]?["count"]?.integer == stored)
            for tally in earlier.value { tally.count = 99 }
        }
        var loose = try Loose<Tally> { amount, context in
            let tally = context.state
            tally.count += amount
            earlier.change { $0.append(tally) }
            if amount < 0 { throw ActorRefusal("no", "no") }
        }.activation()
        for (amount, stored) in [(-5, nil), (1, 1), (-5, nil), (1, 2)] {
            #expect(try await loose.take(frame(.integer(amount)))["set"]?["state"]?["count"]?.integer == stored)
            for tally in earlier.value { tally.count = 99 }
        }
    }

    @Test("a copy of the context has no effect after its turn, and says so")
    func lateTask() async throws {
        let kept = Shared<Holder<Basket>.Context?>(nil)
        _ = try await turn(Basket.self, on: [:]) { context in kept.change { [context] in $0 = context } }
        var context = try #require(kept.value)
        #expect(throws: ActorError.self) { try context.send(1, toPath: "/other") }
        #expect(throws: ActorError.self) { try context.start(AgentReference<Int, Int>("a"), 1) }
        #expect(throws: ActorError.self) { try context.setTimer("t", Change<Basket>(), after: .zero) }
        let keptVirtual = Shared<Loose<Basket>.Context?>(nil)
        var loose = try Loose<Basket> { _, context in keptVirtual.change { [context] in $0 = context } }.activation()
        _ = try await loose.take(frame(1))
        var virtual = try #require(keptVirtual.value)
        #expect(throws: ActorError.self) { try virtual.setTimer("t", after: .zero) }
    }

    @Test("a default hides no former key, and the schema names that key", arguments: [0, 7])
    func formerKey(credit: Int) async throws {
        #expect(try await turn(Renamed.self, on: ["credit": .integer(credit)]).reply == ["balance": .integer(credit)])
        #expect(try await turn(Renamed.self, on: ["other": 1]).reply == ["balance": 100])
        let contract = JSONValue(.object(try ServedActor(typed: Holder<Renamed> { _ in }).contract))
        #expect(contract["state_schema"]?["x-reads"] == ["credit"] && contract["migrates"] == false)
    }

    @Test("a state's schema has the fields behind one that it cannot guess")
    func wholeSchema() throws {
        struct Account: Sample {
            enum Plan: String, Codable { case free }
            var plan = Plan.free
            var balance = 0
        }
        let schema = JSONValue(.object(try ServedActor(typed: Holder<Account> { _ in }).contract))["state_schema"]
        #expect(schema == ["type": "object", "properties": ["plan": [:], "balance": ["type": "integer"]]])
    }

    @Test("a state's schema has the fields in dictionaries and sets, and ignores the initial elements of an array")
    func collections() throws {
        struct Game: Sample {
            enum Kind: String, Codable { case human }
            struct Player: Codable {
                var kind = Kind.human
                var score = 0
            }

            var players = [Player()]
            var byName: [String: Basket.Line] = [:]
            var saved: Set<Basket.Line> = []
        }
        let schema = JSONValue(.object(try ServedActor(typed: Holder<Game> { _ in }).contract))["state_schema"]
        let fields = try #require(schema?["properties"])
        let names: JSONValue = ["sku", "count"]
        #expect(fields["byName"]?["additionalProperties"]?["required"] == names)
        #expect(fields["saved"]?["items"]?["required"] == names)
        #expect(fields["players"]?["items"]?["required"] == ["kind"])
    }

    @Test("a generated default is stored once it has been shown", arguments: ["change", "read"])
    func generatedDefaults(method: String) async throws {
        struct EachTime: Sample {
            static let draws = Shared(0)
            var id = Self.draws.change { exchange(&$0, with: $0 + 1) }
        }
        struct EachProcess: Sample { var id = "5b1f7c62-93ad-4e08-8c31-2f6d47a9e5b0" }
        for state in [[:], ["other": 1]] as [JSONValue] {
            let answers = [
                try await turn(EachTime.self, on: state, method: method),
                try await turn(EachProcess.self, on: state, method: method),
            ]
            for answer in answers {
                #expect(answer["set"] != nil && answer["set"] == answer.reply)
                #expect(answer["delete"] == (method == "read" ? ["$version"] : nil))
            }
        }
        #expect(try await turn(Basket.self, on: [:], method: method)["set"] == nil)
        #expect(try await turn(EachTime.self, on: ["id": 1]) { $0.deleteState() }["set"] == nil)
        var loose = try Loose<EachProcess> { _, _ in }.activation()
        #expect(try await loose.take(frame(1, state: [:]))["set"]?["state"]?["id"]?.string == EachProcess().id)
        #expect(try await loose.take(frame(1))["set"] == nil)
    }

    @Test("a field that is added to a nested struct gets its initial value, and one in an element is named")
    func nestedDefaults() async throws {
        #expect(
            try await turn(Basket.self, on: ["address": ["city": "Oslo"]]).reply?["address"] == [
                "city": "Oslo", "floor": 3,
            ])
        let error = try await turn(Basket.self, on: ["lines": [["sku": "a"]]]).error
        #expect(error?["code"] == "invalid_state" && error?["message"]?.text.contains("'lines.0.count'") == true)
    }

    @Test("unknown keys stay with their elements, or the turn fails", arguments: 0..<64 as Range<UInt64>)
    func unknownKeys(seed: UInt64) async throws {
        var random = SeededRandom(state: seed)
        let skus = (0..<Int.random(in: 2...5, using: &random)).map { "s\($0)" }
        var (lines, kinds) = (skus.map { Basket.Line(sku: $0) }, Set<Int>())
        for number in 0..<Int.random(in: 1...2, using: &random) {
            let (kind, index) = (Int.random(in: 0..<4, using: &random), Int.random(in: lines.indices, using: &random))
            kinds.insert(kind)
            switch kind {
            case 0: lines.insert(Basket.Line(sku: "new\(number)"), at: index)
            case 1: lines.remove(at: index)
            case 2: lines[index].count += 1
            default: lines.shuffle(using: &random)
            }
        }
        let stored = JSONValue.array(skus.enumerated().map { line($1, paid: $0) })
        let answer = try await turn(Basket.self, on: ["lines": stored, "saved": stored]) { [lines] in
            $0.state.lines = lines
            $0.state.saved.insert(Basket.Line(sku: "new"))
        }
        guard answer.error == nil else {
            // Only a mix of changes may leave an element in doubt.
            #expect(kinds.count == 2 && answer.error?["code"] == "invalid_state" && answer["set"] == nil)
            return
        }
        #expect(
            answer["set"]?["lines"] ?? stored
                == .array(lines.map { line($0.sku, $0.count, paid: skus.firstIndex(of: $0.sku)) }))
        #expect(Set(answer["set"]?["saved"]?.array ?? []) == Set((stored.array ?? []) + [line("new")]))
    }

    @Test("unknown keys stay in nested structs and in a virtual actor, and twins are not confused")
    func unknownKeysElsewhere() async throws {
        let address: JSONValue = ["city": "Oslo", "floor": 1, "zip": "0150"]
        let moved = try await turn(Basket.self, on: ["address": address]) { $0.state.address.floor = 2 }
        #expect(moved["set"]?["address"] == ["city": "Oslo", "floor": 2, "zip": "0150"])
        let twins = try await turn(Basket.self, on: ["lines": [line("a", paid: 1), line("a")]]) {
            $0.state.lines.removeFirst()
        }
        #expect(twins.error?["code"] == "invalid_state")
        var loose = try Loose<Basket> { $1.state.address.floor = $0 }.activation()
        _ = try await loose.take(frame(2, state: ["state": ["lines": [], "saved": [], "address": address]]))
        #expect(
            try await loose.take(frame(5))["set"]?["state"]?["address"] == ["city": "Oslo", "floor": 5, "zip": "0150"])
    }

    @Test("a migration keeps the digits of a number that it moves")
    func migratedDigits() async throws {
        let actor = try ServedActor(typed: Ledger())
        #expect(actor.contract["migrates"] == true && actor.contract["safe_rollback"] == true)
        var ledger = try actor.activate("/ledger", NewerVersions())
        let text = String(decoding: frame(call("total"), state: ["sum": "SUM"]), as: UTF8.self)
        let answer = try await ledger.take(Array(text.replacing(#""SUM""#, with: "12345678901234567890.12345").utf8))
        #expect(answer.reply == "12345678901234567890.12345")
    }

    @Test("a watcher with the code migrates the state of an older version, and no other")
    func migratedWatch() throws {
        func total(version: ExactJSON, among versions: [ExactJSON]) throws -> Decimal {
            let state = try StoredState<Ledger>.observed(
                ["sum": 7], version: version, among: versions, isUnmigrated: true, at: "/a", migratedBy: Ledger())
            return state.total
        }
        #expect(try total(version: "1", among: ["1", "2"]) == 7)
        #expect(try total(version: "1", among: ["1"]) == 7)
        #expect(throws: AgentError.self) { try total(version: "3", among: ["1", "2", "3"]) }
    }

    @Test("a type without a version refuses a state only if the node says that it is unmigrated")
    func flaggedWatch() {
        func read(isUnmigrated: Bool) throws {
            _ = try StoredState<Holder<Cached>>.observed(
                ["total": 1], version: "1", among: ["1", "2"], isUnmigrated: isUnmigrated, at: "/a", migratedBy: nil)
        }
        #expect(throws: Never.self) { try read(isUnmigrated: false) }
        #expect(throws: AgentError.self) { try read(isUnmigrated: true) }
    }

    @Test("a watcher gets no state that needs migrating")
    func watch() {
        func fails<Actor: TypedActor>(_: Actor.Type, _ state: JSONValue, version: JSONValue?) -> Bool {
            do {
                try StoredState<Actor>.checkIsMigrated(state.exact.object!, version: version?.exact, at: "/a")
            } catch { return (error as? AgentError)?.code == "unmigrated_state" }
            return false
        }
        #expect(fails(Ledger.self, ["total": 1], version: "1") && fails(Ledger.self, ["total": 1], version: .null))
        #expect(!fails(Ledger.self, [:], version: .null) && !fails(Ledger.self, ["total": 1], version: "2"))
        #expect(fails(Ledger.self, ["sum": 1], version: nil) && !fails(Ledger.self, ["total": 1], version: nil))
        #expect(fails(Holder<Cached>.self, ["sum": 1], version: "2"))
        #expect(!fails(Holder<Cached>.self, ["total": 1, "added": 1], version: "2"))
    }
}
