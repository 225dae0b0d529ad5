import MeshRuns
import Synchronization
import Testing

@testable import Mesh

/// Adds an item to a cart twice, and replies with the cart's items.
private struct Shopper: VirtualActor {
    static let path = "/shoppers/{user}"
    let initialState = 0
    let client: NodeClient
    let pause: @Sendable () async throws -> Void

    func receive(_ user: String, context: inout Context) async throws -> [String] {
        let cart = try self.client.actor(Cart.self, user)
        try await cart.tell("tea")
        let items = try await cart.ask("tea")
        try await self.pause()
        return items
    }
}

@Suite("Derived idempotency keys", WithNode(), .serialized, .timeLimit(.minutes(3)))
struct DerivedKeyTests {
    private static func key() -> DerivedKeys.Key? {
        DerivedKeys.current?.take(path: "/v1/agents/echo/run", body: Array(#"{"input":"é"}"#.utf8))
    }

    @Test("the keys are those of the worker protocol")
    func format() async {
        await DerivedKeys.deriving(from: ["step", "r1", "pay#0", "k1"]) {
            #expect(Self.key()?.text == "ba45e210b0f5eddd717be287c8fcedb1")
            #expect(Self.key()?.text == "e31f1a1420c7fb2db42d8a30d7eed636")
        }
        await DerivedKeys.deriving(from: ["turn", "/a/b", "m1", "0"]) {
            #expect(Self.key()?.text == "5d2b86b76598df5a624b2d5b4b6eff6e")
        }
        await DerivedKeys.deriving(from: nil) { #expect(Self.key() == nil) }
    }

    @Test(
        "the hash pads a message of any length",
        arguments: [(0, 0xe3b0_c442), (55, 0x9f43_90f8), (56, 0xb354_39a4), (64, 0xffe0_54fe)] as [(Int, UInt32)])
    func padding(count: Int, first: UInt32) { #expect(SHA256.hash(.init(repeating: 0x61, count: count))[0] == first) }

    @Test("a task that outlives its step derives no keys")
    func outliving() async {
        let (ended, end) = AsyncStream<Void>.makeStream()
        let task = await DerivedKeys.deriving(from: ["step"]) {
            Task {
                for await _ in ended {}
                return Self.key()?.text
            }
        }
        end.finish()
        #expect(await task.value == nil)
    }

    @Test("a request that the node has refused leaves its key to the next")
    func refusal() async throws {
        let client = try WithNode.client
        await DerivedKeys.deriving(from: ["step", "r1", "pay#0", "k1"]) {
            #expect(await code { try await client.run(AgentReference<String, String>("echo"), "é") } == "not_found")
            #expect(Self.key()?.text == "ba45e210b0f5eddd717be287c8fcedb1")
        }
    }

    @Test("a step and a turn that execute again repeat no request, and lose none")
    func interrupted() async throws {
        let (client, pauses, runs) = (try WithNode.client, Shared(0), Shared<[String]>([]))
        func worker(name: String, hangs: Bool) -> MeshWorker {
            let pause: @Sendable () async throws -> Void = {
                pauses.change { $0 += 1 }
                if hangs { try await Task.sleep(for: .seconds(600)) }
            }
            let agent = FunctionAgent("shopping") { (_: Int, run) in
                try await run.step("shop") { _ in
                    let cart = try client.actor(Cart.self, "of a step")
                    try await cart.tell("tea")
                    let items = try await cart.ask("tea")
                    let started = try await client.run(Doubler(), 1)
                    runs.change { $0.append(started.id) }
                    try await pause()
                    return items + (try await cart.ask("tea"))
                }
            }
            return MeshWorker(
                agents: [agent, FunctionAgent(name) { (number: Int, _) in number }],
                actors: [Shopper(client: client, pause: pause)], nodes: WithNode.nodes, drainTimeout: .zero,
                logger: quiet)
        }
        let shopper = try client.actor(Shopper.self, "ann")
        let run = try await WithNode.with(worker(name: "first", hangs: true), serving: "first") {
            let run = try await client.run(AgentReference<Int, [String]>("shopping"), 0)
            try await shopper.tell("of a turn", key: "once")
            try await eventually("both have sent their requests") { pauses.value == 2 }
            return run
        }
        try await WithNode.with(worker(name: "second", hangs: false), serving: "second") {
            let (ofStep, ofTurn) = (try await run.output, try await shopper.ask("of a turn", key: "once"))
            let ofNextTurn = try await shopper.ask("of a turn")
            #expect([ofStep.count, ofTurn.count, ofNextTurn.count] == [2 + 3, 2, 4])
        }
        #expect(runs.value.count == 2 && Set(runs.value).count == 1)
    }

    @Test("an ask that times out gives its key, and a replay takes the next key if that one was consumed")
    func consumed() async throws {
        let (client, turns) = (try WithNode.client, Shared(0))
        let shopper = try client.actor(Shopper.self, "bob")
        func worker(_ name: String) -> MeshWorker {
            let actor = Shopper(client: client) {
                if turns.change({ exchange(&$0, with: $0 + 1) }) == 0 { try await Task.sleep(for: .seconds(600)) }
            }
            return MeshWorker(
                agents: [FunctionAgent(name) { (number: Int, _) in number }], actors: [actor], nodes: WithNode.nodes,
                drainTimeout: .zero, logger: quiet)
        }
        func ask(for timeout: Duration) async throws -> [String] {
            try await DerivedKeys.deriving(from: ["step"]) { try await shopper.ask("late", timeout: timeout) }
        }
        let error = try await WithNode.with(worker("third"), serving: "third") {
            await #expect(throws: AgentError.self) { try await ask(for: .seconds(2)) }
        }
        let key = try #require(error?.details?["idempotency_key"]?.string)
        try await WithNode.with(worker("fourth"), serving: "fourth") {
            let items = try await ask(for: .seconds(30))
            let repeated = try await ask(for: .seconds(30))
            #expect(repeated == items)
            #expect(await code { try await shopper.ask("late", key: key) } == "conflict")
        }
    }
}
