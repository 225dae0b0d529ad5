import Testing

@testable import MeshActors

private struct ShoppingCart: VirtualActor {
    static let path = "/carts/{user}"
    let initialState: [String] = []

    func receive(_ item: String, context: inout Context) throws -> [String] {
        if item == "?" { return context.state }
        context.state.append(item)
        try context.send(1, to: Stock.self, item)
        switch item {
        case "boom": throw Boom()
        case "clear": context.deleteState()
        case "remind": try context.setTimer("reminder", after: .milliseconds(2))
        case "lost": try context.send(1, toPath: "/nowhere", after: .milliseconds(1))
        case "forget":
            try context.setTimer("reminder", after: .zero)
            context.cancelTimer("reminder")
        case "hurry": try context.setTimer("poll", every: .zero)
        case "nameless": try context.setTimer("", after: .zero)
        case "astray": try context.send(1, toPath: "/stock//tea")
        case "two lines": try context.setTimer("a\nb", after: .zero)
        case "tab": try context.send(1, toPath: "/stock/a\tb")
        case "huge": context.state.append(String(repeating: "x", count: 9 << 20))
        default: break
        }
        return context.state
    }

    func timerFired(_ name: String, context: inout Context) { context.state.append("\(name) for \(context.key)") }
    func sendFailed(_ reason: String, context: inout Context) { context.state.append("failed") }
}

private struct Stock: VirtualActor {
    static let path = "/stock/{item}"
    let initialState = 0

    func receive(_ amount: Int, context: inout Context) async -> Int {
        await Task.yield()
        context.state += amount
        return context.state
    }
}

@Suite struct VirtualActorTests {
    @Test("state outlasts activations, and a failed turn changes nothing") func state() async throws {
        try await withSystem { system in
            let journal = Journal()
            let registry = try VirtualActorRegistry(
                system: system, actors: [ShoppingCart(), Stock()], onDeactivate: { journal.add($0) })
            let cart = try registry.actor(ShoppingCart.self, "tea")
            #expect(try await cart.ask("tea") == ["tea"])
            await #expect(throws: Boom()) { try await cart.ask("boom") }
            #expect(registry.activePaths == ["/carts/tea", "/stock/tea"])
            await registry.deactivateAll()
            #expect(!cart.isActive && journal.all.sorted() == ["/carts/tea", "/stock/tea"])
            #expect(try await registry.knownPaths() == ["/carts/tea", "/stock/tea"])
            #expect(try await cart.ask("?") == ["tea"])
            #expect(try await cart.ask("clear") == [])
            await cart.deactivate()
            #expect(try await !registry.knownPaths().contains("/carts/tea"))
            await system.shutdown()
            await expect(.stopped) { try await cart.ask("tea") }
        }
    }

    @Test("without timerFired, a tick is an error only in a worker") func unheardTick() async throws {
        var context = Stock.Context(path: "/stock/tea", keys: ["tea"], sender: nil, state: 0, initialState: 0)
        try await Stock().timerFired("t", context: &context)
        context.isInWorker = true
        do {
            try await Stock().timerFired("t", context: &context)
            Issue.record("the tick was dropped")
        } catch is ActorError {}
    }

    @Test("no message is lost or handled twice while activations come and go") func races() async throws {
        try await withSystem { system in
            let registry = try VirtualActorRegistry(system: system, actors: [Stock()], idleTimeout: .zero)
            let stock = try registry.actor(Stock.self, "tea")
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { for _ in 0..<200 { _ = try await stock.ask(1) } }
                group.addTask { for _ in 0..<200 { try await stock.tell(1) } }
                group.addTask { for _ in 0..<200 { await stock.deactivate() } }
            }
            #expect(try await stock.ask(0) == 400)
            try await eventually { !stock.isActive }
        }
    }

    @Test("timers and failed sends come back as turns") func notices() async throws {
        try await withSystem { system in
            let registry = try VirtualActorRegistry(system: system, actors: [ShoppingCart(), Stock()])
            let cart = try registry.actor(ShoppingCart.self, "Zoë/1")
            #expect(cart.path == "/carts/Zo%C3%AB%2F1")
            for item in ["forget", "remind"] { try await cart.tell(item) }
            try await eventually { try await cart.ask("?") == ["forget", "remind", "reminder for Zoë/1"] }
            try await cart.tell("lost")
            try await eventually { try await cart.ask("?").last == "failed" }
            #expect(system.deadLetters.recent.map(\.recipient) == ["/nowhere"])
            for item in ["hurry", "nameless", "astray", "two lines", "tab"] {
                await expect(.invalidArgument) { try await cart.ask(item) }
            }
        }
    }

    @Test("an error of the store fails the turn") func brokenStore() async throws {
        struct Broken: VirtualActorStore {
            func load(_ path: String) -> [UInt8]? { Array(#"["stored"]"#.utf8) }
            func save(_ state: [UInt8]?, at path: String) throws { throw Boom() }
            func paths() -> [String] { [] }
        }
        try await withSystem { system in
            let registry = try VirtualActorRegistry(system: system, actors: [ShoppingCart(), Stock()], store: Broken())
            let cart = try registry.actor(ShoppingCart.self, "ann")
            await #expect(throws: Boom()) { try await cart.ask("tea") }
            #expect(try await cart.ask("?") == ["stored"])
            #expect(registry.activePaths == ["/carts/ann"])
        }
    }

    @Test("bad patterns and keys are refused") func badInput() async throws {
        struct Relative: VirtualActor {
            static let path = "carts/{user"
            let initialState = 0
            func receive(_ message: Int, context: inout Context) -> NoReply { NoReply() }
        }
        try await withSystem { system in
            await expect(.invalidArgument) { try VirtualActorRegistry(system: system, actors: [Relative()]) }
            await expect(.duplicateName) { try VirtualActorRegistry(system: system, actors: [Stock(), Stock()]) }
            let registry = try VirtualActorRegistry(system: system, actors: [Stock()])
            await expect(.notFound) { try registry.actor(ShoppingCart.self, "ann") }
            await expect(.invalidArgument) { try registry.actor(Stock.self) }
            await expect(.invalidArgument) { try registry.actor(Stock.self, "") }
            await expect(.invalidArgument) { try registry.actor(Stock.self, String(repeating: "é", count: 30)) }
        }
    }

    @Test("an activation answers the frames of the worker protocol") func frames() async throws {
        let actor = try AnyVirtualActor(ShoppingCart())
        #expect(actor.name == "shopping-cart")
        await expect(.notFound) { try actor.activate(path: "/stock/tea") }
        var activation = try actor.activate(path: "/carts/a%20b")
        func turn(_ message: String, _ rest: String = "") async throws -> String {
            let frame = #"{"type":"turn","id":7,"message":{"id":"m",\#(message)}\#(rest)}"#
            return String(decoding: try await activation.answer(Array(frame.utf8)), as: UTF8.self)
        }

        #expect(
            try await turn(#""kind":"ask","body":"remind""#, #","state":{"state":["tea"]}"#)
                == #"{"answer":{"id":"m","reply":["tea","remind"],"send":[{"body":1,"to":"/stock/remind"}],"#
                + #""timers":[{"after_ms":2,"name":"reminder"}]},"id":7,"set":{"state":["tea","remind"]},"type":"answer"}"#
        )
        #expect(
            try await turn(#""kind":"ask","body":"boom""#)
                == #"{"answer":{"error":{"code":"handler_error","message":"Boom()"},"id":"m"},"id":7,"type":"answer"}"#)
        #expect(try await turn(#""kind":"ask","body":5"#).contains("invalid_input"))
        #expect(try await turn(#""kind":"ask","body":"huge""#).contains("too_large"))
        #expect(try await turn(#""kind":"timer","timer":"t""#).contains(#"{"state":["tea","remind","t for a b"]}"#))
        #expect(try await turn(#""kind":"tell","body":"clear""#).contains(#""delete":["state"]"#))
        #expect(try await turn(#""kind":"ask","body":"?""#, #","state":{"state":1}"#).contains("invalid_state"))
        #expect(try await turn(#""kind":"ask","body":"?""#, #","state":{}"#).contains(#""reply":[]"#))
        await #expect(throws: DecodingError.self) { try await activation.answer(Array("{".utf8)) }
    }
}
