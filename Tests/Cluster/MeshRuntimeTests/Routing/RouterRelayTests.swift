import MeshCore
import MeshMailboxes
import MeshRuntime
import Testing

@Suite("A router whose node does not hear the leader") struct RouterRelayTests {
    @Test("goes through whoever names a leader that is not heard here, and takes the answers for the leader's")
    func throughAnother() throws {
        var bench = RouterBench()
        try bench.fallSilent(1)
        let asked = try bench.lastAsk()
        #expect(asked.to == RouterBench.other)
        bench.step(.answer(asked.number, .elsewhere(RouterBench.peer), from: RouterBench.other))
        let relayed = try #require(bench.relayed().first)
        #expect(relayed.to == RouterBench.other)
        guard case .message(let ask, RouterBench.partition) = relayed.frame else {
            Issue.record("\(relayed.frame)")
            return
        }
        #expect(ask.isRetry)
        bench.step(.answer(relayed.number, .accepted(RouterBench.id(1)), from: RouterBench.other))
        bench.step(.answer(relayed.number, .outcome(RouterBench.id(1), .reply([3])), from: RouterBench.other))
        #expect(bench.accepted == [1] && bench.outcome(1) == .reply([3]))
        #expect(bench.router.leader(of: RouterBench.partition) == nil, "who passes on does not lead")
    }

    @Test("asks for a session in the same way") func sessionThroughAnother() throws {
        var bench = RouterBench()
        try bench.fallSilent(1)
        bench.request(2)
        let own = try #require(bench.submittedSession())
        bench.step(.answer(own, .elsewhere(nil), from: RouterBench.local))
        let sent = bench.sent()
        let asked = try #require(sent.last { $0.ask == nil })
        bench.step(.answer(asked.number, .elsewhere(RouterBench.peer), from: RouterBench.other))
        let relayed = try #require(bench.relayed().first)
        #expect(relayed.frame == .openSession(RouterBench.partition) && relayed.to == RouterBench.other)
        bench.step(.answer(relayed.number, .session(RouterBench.session), from: RouterBench.other))
        #expect(bench.submittedMessage() != nil)
    }

    @Test("does not take a silent relay for a silent node, and pauses when nobody gets further") func lostRelay() throws
    {
        var bench = RouterBench()
        try bench.fallSilent(1)
        var asked = try bench.lastAsk()
        for _ in 0..<10 {
            bench.step(.answer(asked.number, .elsewhere(RouterBench.peer), from: RouterBench.other))
            guard let relayed = bench.relayed().first else { break }
            bench.step(.answer(relayed.number, .elsewhere(nil), from: RouterBench.other))
            bench.pass(.milliseconds(60))
            let own = try #require(bench.submittedMessage())
            bench.step(.answer(own, .elsewhere(nil), from: RouterBench.local))
            asked = try bench.lastAsk()
        }
        // It may only have been slow.
        bench.step(.answer(asked.number, .elsewhere(RouterBench.peer), from: RouterBench.other))
        bench.pass(.milliseconds(60))
        #expect(bench.relayed().count == 1)
        bench.pass(.seconds(20))
        let own = try #require(bench.submittedMessage())
        bench.step(.answer(own, .elsewhere(nil), from: RouterBench.local))
        #expect(try bench.lastAsk().to == RouterBench.other)
    }

    private static func ask(_ number: UInt64, kind: Envelope.Kind) -> PartitionFrame {
        let letter = Letter(
            path("/meshnode/echo/a"), Envelope(Message(id: RouterBench.id(number), body: [1]), kind: kind))
        return .message(
            PartitionFrame.Ask(letter, session: nil, delivery: .durable, isRetry: true, waitLimit: .seconds(30)),
            RouterBench.partition)
    }

    @Test("passes a request of another node on to the leader, and its answers back") func passesOn() throws {
        var bench = RouterBench()
        bench.step(.relay(Self.ask(1, kind: .ask), 77, from: RouterBench.other))
        let sent = try bench.lastAsk()
        #expect(sent.to == RouterBench.peer)
        bench.step(.answer(sent.number, .accepted(RouterBench.id(1)), from: RouterBench.peer))
        bench.step(.answer(sent.number, .outcome(RouterBench.id(1), .reply([2])), from: RouterBench.peer))
        let answers = bench.answered()
        #expect(answers.map(\.answer) == [.accepted(RouterBench.id(1)), .outcome(RouterBench.id(1), .reply([2]))])
        #expect(answers.allSatisfy { $0.number == 77 && $0.to == RouterBench.other })
        #expect(bench.accepted.isEmpty && bench.router.count == 0)
        bench.step(.answer(sent.number, .outcome(RouterBench.id(1), .reply([2])), from: RouterBench.peer))
        #expect(bench.answered().isEmpty)
        bench.step(.relay(Self.ask(2, kind: .tell), 78, from: RouterBench.other))
        let tell = try bench.lastAsk()
        bench.step(.answer(tell.number, .accepted(RouterBench.id(2)), from: RouterBench.peer))
        #expect(bench.answered().map(\.number) == [78])
    }

    @Test("passes nothing on to a leader that it does not hear either, to none, and back to who asks")
    func passesNothingOn() throws {
        var bench = RouterBench()
        try bench.fallSilent(1)
        _ = bench.sent()
        bench.step(.leader(RouterBench.partition, nil))
        bench.step(.relay(Self.ask(2, kind: .ask), 77, from: RouterBench.other))
        var own = RouterBench(leader: RouterBench.other)
        own.step(.relay(Self.ask(2, kind: .ask), 77, from: RouterBench.other))
        for answers in [bench.answered(), own.answered()] {
            #expect(answers.map(\.answer) == [.elsewhere(nil)])
        }
        #expect(bench.sent().isEmpty && own.sent().isEmpty)
    }

    @Test("has an end of what it passes on, and forgets what is never answered") func relaysEnd() {
        var bench = RouterBench()
        for number in 0..<1_025 as Range<UInt64> {
            bench.step(.relay(.openSession(RouterBench.partition), number, from: RouterBench.other))
        }
        #expect(bench.answered().map(\.answer) == [.elsewhere(nil)])
        #expect(bench.sent().count == 1_024)
        // After its time, or when the leader's stream breaks.
        bench.pass(.seconds(11))
        bench.step(.leader(RouterBench.partition, nil))
        bench.step(.leader(RouterBench.partition, RouterBench.peer))
        bench.step(.relay(.openSession(RouterBench.partition), 1, from: RouterBench.other))
        #expect(bench.sent().count == 1)
        bench.step(.disconnected(RouterBench.peer))
        bench.step(.leader(RouterBench.partition, RouterBench.peer))
        for number in 0..<1_024 as Range<UInt64> {
            bench.step(.relay(.openSession(RouterBench.partition), number, from: RouterBench.other))
        }
        #expect(bench.answered().isEmpty)
        #expect(bench.sent().count == 1_024)
    }
}

@Suite("A router and clients that do not wait, or wait long") struct RouterTimeoutTests {
    @Test("keeps nothing for a client that does not wait any more, and gives its session to another") func cancelled()
        throws
    {
        var bench = RouterBench()
        bench.request(1)
        bench.openSession()
        _ = try bench.lastAsk()
        bench.request(2)
        bench.step(.cancel(2))
        #expect(bench.router.count == 1)
        bench.step(.cancel(1))
        #expect(bench.router.count == 0 && bench.outcome(1) == nil)
        // What became of its number nobody knows: it is given up.
        bench.effects = []
        bench.request(3)
        #expect(bench.sent().allSatisfy { $0.ask == nil })
    }

    @Test("asks for no session for those that have gone") func nobodyWaits() {
        var bench = RouterBench()
        for number in 1...200 as ClosedRange<UInt64> { bench.request(number) }
        for number in 1...200 as ClosedRange<UInt64> { bench.step(.cancel(number)) }
        for opening in bench.sent() { bench.step(.answer(opening.number, .elsewhere(nil), from: opening.to)) }
        bench.pass(.seconds(1))
        #expect(bench.sent().isEmpty && bench.submittedSession() == nil)
    }

    @Test("asks less and less often while nobody leads, and at once when somebody does") func patient() {
        var bench = RouterBench(leader: nil)
        bench.request(1, key: Fingerprint(high: 1, low: 1), waitLimit: .seconds(600))
        func tries(_ bench: inout RouterBench, within seconds: Int) -> Int {
            var count = 0
            for _ in 0..<(seconds * 100) {
                bench.pass(.milliseconds(10))
                while let own = bench.submittedMessage() {
                    count += 1
                    bench.effects.removeAll { if case .submit = $0 { true } else { false } }
                    bench.step(.answer(own, .elsewhere(nil), from: RouterBench.local))
                    for sent in bench.sent() { bench.step(.answer(sent.number, .elsewhere(nil), from: sent.to)) }
                }
            }
            return count
        }
        #expect(tries(&bench, within: 1) >= 15)
        _ = tries(&bench, within: 5)
        #expect(tries(&bench, within: 10) <= 15)
        bench.step(.leader(RouterBench.partition, RouterBench.peer))
        #expect(bench.sent().map(\.to) == [RouterBench.peer])
    }
}
