import MeshActors
import Testing

@Suite struct ActorMessagingTests {
    @Test("each sender's messages arrive in order, also through a small mailbox", arguments: [0, 1, 256])
    func order(capacity: Int) async throws {
        struct Checker: ActorBehavior {
            var next = [0, 0, 0, 0]
            mutating func receive(_ message: (sender: Int, number: Int), context: Context) async -> [Int] {
                if message.number % 50 == 0 { await Task.yield() }
                if self.next[message.sender] == message.number { self.next[message.sender] += 1 }
                return self.next
            }
        }
        try await withSystem { system in
            let checker = try await system.spawn(mailbox: .bounded(capacity)) { Checker() }
            try await withThrowingDiscardingTaskGroup { group in
                for sender in 0..<4 {
                    group.addTask { for number in 0..<500 { try await checker.tell((sender, number)) } }
                }
            }
            try await eventually { (try? await checker.ask((0, -1))) == [500, 500, 500, 500] }
        }
    }

    @Test("a full mailbox fails an ask, and treats a tell by its policy") func overflow() async throws {
        try await withSystem { system in
            let gate = Gate()
            var actors: [ActorRef<Probe>] = []
            for overflow in [MailboxOverflow.wait, .drop, .fail] {
                let actor = try await system.spawn("\(overflow)", mailbox: .bounded(1, overflow: overflow)) { Probe() }
                try await actor.hold(gate)
                try await actor.tell { _ in }
                await expect(.mailboxFull) { try await actor.count() }
                actors.append(actor)
            }
            await expect(.timeout) { try await actors[0].tell({ _ in }, timeout: .milliseconds(5)) }
            try await actors[1].tell { _ in }
            await expect(.mailboxFull) { try await actors[2].tell { _ in } }
            #expect(!actors[0].offer { _ in })
            #expect(system.deadLetters.recent.map(\.recipient) == ["/s/wait", "/s/drop", "/s/fail", "/s/wait"])
            gate.open()
            for actor in actors {
                var count: Int?
                try await eventually {
                    count = try? await actor.count()
                    return count != nil
                }
                #expect(count == 3)
            }
        }
    }

    @Test("a custom mailbox chooses the order") func customMailbox() async throws {
        struct Stack: Mailbox {
            let overflow = MailboxOverflow.fail
            var envelopes: [Envelope] = []
            mutating func offer(_ envelope: Envelope) -> Bool {
                self.envelopes.append(envelope)
                return true
            }
            mutating func next() -> Envelope? { self.envelopes.popLast() }
        }
        try await withSystem { system in
            let (gate, journal) = (Gate(), Journal())
            let actor = try await system.spawn(mailbox: Stack()) { Probe() }
            try await actor.hold(gate)
            for name in ["a", "b"] { try await actor.tell { _ in journal.add(name) } }
            gate.open()
            await actor.stop(draining: true)
            #expect(journal.all == ["b", "a"])
        }
    }

    @Test("an ask ends at its timeout or on cancellation, and the actor goes on") func timeout() async throws {
        try await withSystem { system in
            let (gate, journal) = (Gate(), Journal())
            let actor = try await system.spawn { Probe() }
            let asking = Task {
                try await actor.ask { _ in
                    journal.add("in turn")
                    try await gate.wait()
                }
            }
            try await eventually { !journal.all.isEmpty }
            asking.cancel()
            await #expect(throws: CancellationError.self) { try await asking.value }
            await expect(.timeout) { try await actor.ask({ _ in }, timeout: .seconds(-1)) }
            gate.open()
            #expect(try await actor.ask({ _ in }, timeout: .seconds(Int64.max)) == 3)
        }
    }

    @Test("an actor that waits for itself gets an error at once") func deadlock() async throws {
        try await withSystem { system in
            let first = try await system.spawn { Probe() }
            let narrow = try await system.spawn(mailbox: .bounded(1)) { Probe() }
            let second = try await system.spawn { Probe() }
            await expect(.deadlock) { try await first.ask { _ = try await $0.ref.count() } }
            await expect(.deadlock) { try await second.ask { for try await _ in $0.ref.askStream({ _ in }) {} } }
            await expect(.deadlock) {
                try await narrow.ask { context in for _ in 0..<2 { try await context.ref.tell { _ in } } }
            }
            await expect(.deadlock) {
                try await first.ask { _ in _ = try await second.ask { _ in _ = try await first.count() } }
            }
            _ = try await second.ask { await $0.ref.stop() }
            try await second.waitUntilStopped()
        }
    }

    @Test("a chain of asks does not overflow the stack") func chain() async throws {
        struct Link: ActorBehavior {
            let next: ActorRef<Link>?
            func receive(_ hops: Int, context: Context) async throws -> Int {
                try await self.next?.ask(hops + 1) ?? hops
            }
        }
        try await withSystem { system in
            var head = try await system.spawn { Link(next: nil) }
            for _ in 0..<5000 { head = try await system.spawn { [head] in Link(next: head) } }
            #expect(try await head.ask(0) == 5000)
        }
    }

    @Test("a stream has the events and then the reply or the error") func stream() async throws {
        try await withSystem { system in
            let actor = try await system.spawn { Probe() }
            var items: [ReplyStream<Probe>.Element] = []
            for try await item in actor.askStream({ for number in 0..<600 { await $0.emit(number) } }) {
                items.append(item)
            }
            #expect(items == (0..<600).map { .event($0) } + [.reply(1)])

            var failing = actor.askStream { context in
                await context.emit(7)
                throw Boom()
            }.makeAsyncIterator()
            #expect(try await failing.next() == .event(7))
            await #expect(throws: Boom()) { try await failing.next() }
            #expect(try await failing.next() == nil)
        }
    }

    @Test("an actor learns that its reader has left") func departedReader() async throws {
        try await withSystem { system in
            let actor = try await system.spawn { Probe() }
            for try await _ in actor.askStream({ while await $0.emit(0) {} }, timeout: .seconds(600)) { break }
            #expect(try await actor.count() == 2)
        }
    }

    @Test("middleware nests in order, and cannot pass a wrong type") func middleware() async throws {
        struct Change: ActorMiddleware {
            let change: @Sendable (Int) -> any Sendable
            var journal = Journal()
            func receive(_ envelope: Envelope, at path: String, next: MiddlewareChain) async throws -> any Sendable {
                try await next(self.change(envelope.message as? Int ?? 0))
            }
            func started(_ path: String) { self.journal.add("started") }
            func restarted(_ path: String, after error: any Error) { self.journal.add("restarted") }
            func stopped(_ path: String) { self.journal.add("stopped") }
        }
        try await withSystem(.init(supervision: .oneForOne(), middleware: [Change { $0 + 1 }])) { system in
            let counter = try await system.spawn(middleware: [Change { $0 * 10 }]) { Counter() }
            #expect(try await counter.ask(1) == 20)
            let wrong = Change { "\($0)" }
            let broken = try await system.spawn(middleware: [wrong]) { Counter() }
            await expect(.wrongType) { try await broken.ask(1) }
            try await eventually { wrong.journal.all.count == 2 }
            await broken.stop()
            #expect(wrong.journal.all == ["started", "restarted", "stopped"])
        }
    }
}
