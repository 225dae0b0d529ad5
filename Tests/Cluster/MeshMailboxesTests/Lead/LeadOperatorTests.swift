import MeshCore
import MeshMailboxes
import Testing

@Suite("Ticks that wait, erasing and restarting", .timeLimit(.minutes(30)))
struct LeadOperatorTests {
    private static let requester = Requester(node: nil, number: 1 << 40)

    @Test("two timers whose names are two spellings of one text both fire") func spellings() {
        let group = LeadGroup.ready()
        let timers = ["caf\u{e9}", "cafe\u{301}"].map {
            TimerChange.set(name: $0, due: group.wall + 10, schedule: "", body: [])
        }
        group.handler = { order, _ in .finished(TurnResult(timers: order.envelope.kind == .timer ? [] : timers)) }
        group.send(1, to: "/inline/a")
        group.settle()
        group.pass(.milliseconds(100))
        #expect(group.runs.map(\.order.envelope.kind) == [.tell, .timer, .timer])
    }

    /// An actor with a state and a timer that fires every second.
    private func ticking(at text: String, replicas: Int = 1) throws -> LeadGroup {
        let kinds = TestKinds(mailboxLimit: 1_000)
        let group = LeadGroup.ready(replicas: replicas, kinds: kinds)
        group.call(1, to: text)
        group.settle()
        let timer = TimerChange.set(name: "tick", due: group.wall + 1_000, schedule: "1000", body: [9])
        let result = TurnResult(changes: [StateChange(key: [0], value: [1])], keys: 1, timers: [timer])
        group.finish(try #require(group.hosted.first), .finished(result))
        group.settle()
        return group
    }

    @Test("a timer keeps one tick waiting, also across leaders, and ticks again once that is processed")
    func oneTick() throws {
        let group = try self.ticking(at: "/hosted/a", replicas: 2)
        group.pass(.seconds(5))
        group.restart(1)
        group.elect(1)
        group.pass(.seconds(5))
        #expect(group.record(of: "/hosted/a")?.count == 1)
        group.finish(try #require(group.hosted.first))
        group.settle()
        #expect(group.record(of: "/hosted/a")?.count == 0)
        group.pass(.milliseconds(1_500))
        #expect(group.record(of: "/hosted/a")?.count == 1)
    }

    @Test("the timer of a deleted definition keeps one tick waiting")
    func orphan() throws {
        let group = try self.ticking(at: "/hosted/a")
        group.kinds.changes.delete("hosted")
        group.request(.kindsChanged)
        group.pass(.seconds(10))
        #expect(group.record(of: "/hosted/a")?.count == 1)
    }

    @Test(
        "erasing removes timers, messages of several pages and the state, and tells callers", arguments: [false, true])
    func erases(isDefined: Bool) throws {
        let group = try self.ticking(at: "/hosted/a", replicas: 2)
        for number in 2..<600 as Range<UInt64> {
            group.send(number, to: "/hosted/a", priority: number % 7 == 0 ? .low : .normal)
            if number % 100 == 0 { group.settle() }
        }
        group.submit(group.letter(700, to: "/hosted/a", asks: false, notBefore: group.wall + 5_000))
        group.call(701, to: "/hosted/a")
        group.call(702, to: "/inline/b")
        group.settle()
        if !isDefined {
            group.kinds.changes.delete("hosted")
            group.elect(1)
        }
        let runs = group.runs.count
        group.request(.erase(path("/hosted/a"), Self.requester))
        group.pass(.seconds(10))
        #expect(group.answers(to: Self.requester.number) == [.erased])
        #expect(group.error(to: 701)?.code == (isDefined ? .conflict : .unavailable))
        #expect(group.runs.count == runs && group.hosted.isEmpty)
        for node in group.nodes {
            #expect(node.replica.state.totals.messages == 0 && node.replica.state.totals.timers == 0)
        }
        #expect(group.value([0], of: "/hosted/a") == nil)
        #expect(group.record(of: "/hosted/a") ?? ActorRecord() == ActorRecord())
    }

    @Test("a repeat of an erased delayed message learns that it was deleted, also from the next leader")
    func erasesDelayed() {
        let group = LeadGroup.ready(replicas: 2, kinds: TestKinds(mailboxLimit: 1_000))
        group.submit(group.letter(1, to: "/inline/a", asks: false, key: 7, body: [1], notBefore: group.wall + 5_000))
        group.settle()
        group.request(.erase(path("/inline/a"), Self.requester))
        group.pass(.seconds(10))
        #expect(group.answers(to: Self.requester.number) == [.erased])
        group.elect(1)
        group.submit(group.letter(2, to: "/inline/a", key: 7, body: [1]))
        group.settle()
        #expect(group.error(to: 2)?.message == "/inline/a was deleted before it had processed the message")
        for node in group.nodes {
            #expect(node.replica.state.totals.messages == 0 && node.replica.state.totals.timers == 0)
        }
    }

    @Test("a message that arrives during an erasure finds an empty state")
    func arrivesMeanwhile() {
        let group = LeadGroup.ready()
        group.count()
        group.call(1, to: "/inline/a")
        group.settle()
        group.holdsReads = true
        group.request(.erase(path("/inline/a"), Self.requester))
        group.answerReads()
        group.call(2, to: "/inline/a")
        group.settle()
        group.holdsReads = false
        group.answerReads()
        group.settle()
        #expect(group.answers(to: Self.requester.number) == [.erased])
        #expect(group.reply(to: 2) == [1])
    }

    @Test("a leader that resigns during an erasure refers to the next one")
    func interrupted() throws {
        let group = try self.ticking(at: "/hosted/a", replicas: 2)
        group.holdsReads = true
        group.request(.erase(path("/hosted/a"), Self.requester))
        group.elect(1)
        #expect(group.answers(to: Self.requester.number).count { if case .elsewhere = $0 { true } else { false } } == 1)
        #expect(group.value([0], of: "/hosted/a") == [1])
    }

    @Test("a restart lets the running turn finish, and gives the next one a new activation")
    func restarts() throws {
        let group = LeadGroup.ready()
        group.call(1, to: "/hosted/a")
        group.call(2, to: "/hosted/a")
        group.settle()
        let first = try #require(group.hosted.first)
        group.request(.restart(revisions: [0], endsActivations: true))
        group.settle()
        #expect(group.released.isEmpty)
        group.finish(first)
        group.settle()
        #expect(group.reply(to: 1) == [1] && group.ran == [1, 2])
        #expect(group.released == [first.order.activation])
    }

    @Test("a backlog in many mailboxes is not read into memory")
    func readAhead() {
        var limits = LeadLimits.prompt
        (limits.readAheadBytesMax, limits.activationsMax) = (0, 1)
        let group = LeadGroup.ready(replicas: 2, limits: limits)
        for number in 0..<200 as Range<UInt64> { group.send(number + 1, to: "/hosted/\(number % 10)") }
        group.settle()
        group.elect(1)
        group.settle()
        #expect(group.hosted.count == 1 && group.nodes[1].lead.bodiesInMemory <= 10 + limits.tailMax / 8)
    }
}
