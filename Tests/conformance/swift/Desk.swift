import Logging
import Mesh

/// An actor with tables, events and an end, for Tests/processes/workers/test_swift_actors.py.
struct Desk: TypedActor {
    struct Summary: Codable {
        var count = 0
        var draft = ""
    }

    static let path = "/desks/{tenant}/{customer}"
    static let user = "{tenant}/{customer}"
    static let keptEvents = 3
    static let initialState = Summary()
    static let turnPolicy = TurnPolicy(retry: .init(attempts: 1))
    static let posts = ActorTable<Int, String>("posts")
    static let tags = ActorTable<KeyPair<String, Int>, Bool>("tags")
    static let tables: [any AnyActorTable] = [posts, tags]
    static let methods: [any ActorMethod.Type] = [
        Post.self, Page.self, Rework.self, Tag.self, Typing.self, Draft.self, Remind.self, Close.self,
    ]
}

struct Post: ActorMethod {
    static let isForBrowsers = true
    var text: String
    var copies: Int?

    func run(_ context: inout Desk.Context) throws -> Int {
        context.state.count += 1
        try context[Desk.posts].put(context.state.count, String(repeating: self.text, count: self.copies ?? 1))
        try context.emit("posted", context.caller.user ?? self.text)
        guard self.text != "spam" else { throw ActorRefusal("spam", "no spam") }
        context.logger.notice("a post has arrived")
        return context.state.count
    }
}

struct Page: ActorMethod {
    static let isReadOnly = true
    var before: Int?
    var limit: Int?

    func run(_ context: inout Desk.Context) async throws -> [String] {
        let rows = try await context[Desk.posts].list(before: self.before, reverse: true, limit: self.limit)
        return rows.map { "\($0.key):\($0.value.prefix(8))" }
    }
}

/// Reads its own writes, with more reads at once than a node takes.
struct Rework: ActorMethod {
    func run(_ context: inout Desk.Context) async throws -> [String] {
        let posts = context[Desk.posts]
        try posts.delete(1)
        try posts.put(-5, "new")
        let found = try await withThrowingTaskGroup(of: String?.self) { group in
            for key in -50..<50 { group.addTask { try await posts.get(key) } }
            return try await group.reduce(into: [String]()) { if let text = $1 { $0.append(text) } }
        }
        let listed = try await posts.list()
        return found.sorted() + listed.map { "\($0.key)" }
    }
}

struct Tag: ActorMethod {
    var names: [String]

    func run(_ context: inout Desk.Context) async throws -> [[Int]] {
        let tags = context[Desk.tags]
        for (number, name) in self.names.enumerated() { try tags.put(KeyPair(name, number), true) }
        let begun = try await tags.list(prefix: "a")
        let whole = try await tags.list(leading: "a")
        let later = try await tags.list(after: "a")
        return [begun, whole, later].map { $0.map(\.key.second) }
    }
}

struct Typing: ActorCommand {
    static let isReadOnly = true
    var keep: Bool

    func run(_ context: inout Desk.Context) throws { try context.emit("typing", true, keep: self.keep) }
}

struct Draft: ActorCommand {
    var bytes: Int

    func run(_ context: inout Desk.Context) { context.state.draft = String(repeating: "x", count: self.bytes) }
}

struct Remind: ActorMethod {
    var name: String
    var cancel: String?

    func run(_ context: inout Desk.Context) async throws -> [String] {
        try context.setTimer(self.name, Close(), cron: "0 9 29 2 *", timeZone: "Asia/Tokyo")
        if let name = self.cancel { context.cancelTimer(name) }
        let now = context.now
        return try await context.timers().map { "\($0.name) \($0.timeZone ?? "") \($0.due ?? 0 > now)" }
    }
}

struct Close: ActorMethod {
    func run(_ context: inout Desk.Context) -> Int {
        context.destroy()
        return context.state.count
    }
}

/// Uses a client as a backend and a listener do.
let survey = FunctionAgent("survey") { (tenant: String, run) in
    try await run.step("survey") { _ in
        let client = try NodeClient()
        let desk = try client.actor(Desk.self, tenant, "*")
        var seen = ["\(try await client.exists(desk))"]
        let (_, position) = try await desk.ask(withPosition: Post(text: "one"))
        try await desk.ask(Post(text: "two"))
        var events = client.events(of: desk, after: position).makeAsyncIterator()
        seen.append(try await events.next()?.data(as: String.self) ?? "")
        for _ in 0..<8 { try await desk.ask(Post(text: "more")) }
        events = client.events(of: desk, after: position).makeAsyncIterator()
        do { _ = try await events.next() } catch let error as AgentError { seen.append(error.code) }
        events = client.events(of: desk, after: position) { _ in try await desk.ask(Post(text: "reloaded")) }
            .makeAsyncIterator()
        seen.append(try await events.next()?.data.text ?? "")
        try await client.actor(Desk.self, tenant, "ann").ask(Post(text: "hello"))
        var listed: [String] = []
        for try await each in try client.actors(Desk.self, tenant) {
            listed.append("\(each.keys[1]) \(try each.state.count)")
        }
        for try await each in try client.actors(Desk.self, nil, "*") { listed.append(each.actor.path) }
        let exists = try await client.exists(desk)
        let token = try await client.createToken(paths: [desk.path], user: "star")
        return seen + listed.sorted() + ["\(exists)", token]
    }
}
