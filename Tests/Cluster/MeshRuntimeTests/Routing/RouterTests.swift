import MeshAPI
import MeshCore
import MeshMailboxes
import MeshRuntime
import Testing

@Suite("A router of requests") struct RouterTests {
    @Test("opens a session first, and sends under its numbers one after the other") func numbers() throws {
        var bench = RouterBench()
        bench.request(1)
        bench.openSession()
        var (ask, number, node) = try bench.lastAsk()
        #expect(ask.session == .init(session: RouterBench.session, number: 1))
        #expect(!ask.isRetry)
        #expect(node == RouterBench.peer)
        bench.step(.answer(number, .accepted(RouterBench.id(1)), from: node))
        #expect(bench.accepted == [1])
        bench.request(2)
        (ask, number, node) = try bench.lastAsk()
        #expect(ask.session == .init(session: RouterBench.session, number: 2))
    }

    @Test("has one request in flight per session") func oneInFlight() throws {
        var bench = RouterBench()
        bench.request(1)
        bench.openSession()
        _ = try bench.lastAsk()
        bench.request(2)
        // Another session is asked for, and nothing is sent under the first.
        let sent = bench.sent()
        #expect(sent.count == 1)
        #expect(sent.first?.ask == nil)
    }

    @Test("sends again under the same number when the leader's stream breaks, and says that it does") func again()
        throws
    {
        var bench = RouterBench()
        bench.request(1)
        bench.openSession()
        let first = try bench.lastAsk()
        bench.step(.disconnected(RouterBench.peer))
        bench.step(.leader(RouterBench.partition, RouterBench.other))
        let second = try bench.lastAsk()
        #expect(second.ask.session == first.ask.session)
        #expect(second.ask.isRetry)
        #expect(second.to == RouterBench.other)
        bench.step(.answer(second.number, .accepted(RouterBench.id(1)), from: RouterBench.other))
        #expect(bench.accepted == [1])
    }

    @Test("asks for no session for what only reads, and asks again as if it were the first time") func reads() throws {
        var bench = RouterBench()
        bench.request(1, kind: .ask, isRead: true)
        let first = try bench.lastAsk()
        #expect(first.ask.session == nil)
        bench.step(.disconnected(RouterBench.peer))
        bench.step(.leader(RouterBench.partition, RouterBench.other))
        let second = try bench.lastAsk()
        #expect(second.ask.session == nil)
        #expect(!second.ask.isRetry)
        #expect(second.to == RouterBench.other)
        bench.step(.answer(second.number, .outcome(RouterBench.id(1), .reply([7])), from: RouterBench.other))
        #expect(bench.outcome(1) == .reply([7]))
    }

    @Test("brings a repetition again whose first try expired, and no longer calls it accepted") func sentBack() throws {
        var bench = RouterBench()
        bench.request(2, kind: .ask, key: Fingerprint(high: 1, low: 1))
        let first = try bench.lastAsk()
        bench.step(.answer(first.number, .accepted(RouterBench.id(1)), from: first.to))
        let back = MeshError(.unavailable, "the first expired", retryAfter: .milliseconds(50))
        bench.step(.answer(first.number, .outcome(RouterBench.id(1), .failed(back)), from: first.to))
        bench.pass(.milliseconds(50))
        let second = try bench.lastAsk()
        let full = MeshError(.overloaded, "full", retryAfter: .seconds(1))
        bench.step(.answer(second.number, .outcome(RouterBench.id(2), .failed(full)), from: second.to))
        #expect(bench.error(2)?.accepted == .unknown)
    }

    @Test("goes where it is told that the leader is") func elsewhere() throws {
        var bench = RouterBench()
        bench.request(1)
        bench.openSession()
        let first = try bench.lastAsk()
        bench.step(.answer(first.number, .elsewhere(RouterBench.other), from: RouterBench.peer))
        let second = try bench.lastAsk()
        #expect(second.to == RouterBench.other)
        #expect(!second.ask.isRetry)
    }

    @Test("waits for an election of its own replica, and asks others only when that takes long") func election() throws
    {
        var bench = RouterBench(leader: nil)
        bench.step(.leader(RouterBench.partition, nil))
        bench.request(1, kind: .ask, isRead: true)
        let own = try #require(bench.submittedMessage())
        bench.step(.answer(own, .elsewhere(nil), from: RouterBench.local))
        #expect(bench.sent().isEmpty)
        bench.pass(.milliseconds(50))
        #expect(bench.sent().count == 1)
    }

    @Test("goes on when its own replica follows a leader, also if another has named it before") func followed() throws {
        var bench = RouterBench(leader: nil)
        bench.step(.leader(RouterBench.partition, nil))
        for number in 1...2 as ClosedRange<UInt64> {
            bench.request(number, kind: .ask, isRead: true)
            let own = try #require(bench.submittedMessage())
            bench.step(.answer(own, .elsewhere(number == 1 ? nil : RouterBench.other), from: RouterBench.local))
        }
        #expect(bench.sent().map(\.ask?.letter.envelope.message.id) == [RouterBench.id(2)])
        bench.step(.leader(RouterBench.partition, RouterBench.other))
        #expect(bench.sent().map(\.ask?.letter.envelope.message.id) == [RouterBench.id(1)])
    }

    @Test("uses a number again whose only try did nothing") func reused() throws {
        var bench = RouterBench()
        bench.request(1)
        bench.openSession()
        let first = try bench.lastAsk()
        let full = MeshError(.overloaded, "full", retryAfter: .seconds(1))
        bench.step(.answer(first.number, .outcome(RouterBench.id(1), .failed(full)), from: RouterBench.peer))
        #expect(bench.error(1)?.accepted == .no)
        bench.request(2)
        let second = try bench.lastAsk()
        #expect(second.ask.session == .init(session: RouterBench.session, number: 1))
    }

    @Test("never uses a number again of which nobody knows what became") func abandoned() throws {
        var bench = RouterBench()
        bench.request(1, waitLimit: .seconds(1))
        bench.openSession()
        _ = try bench.lastAsk()
        bench.pass(.seconds(2))
        #expect(bench.error(1)?.code == .deadlineExceeded)
        #expect(bench.error(1)?.accepted == .unknown)
        bench.request(2)
        let sent = bench.sent()
        #expect(sent.allSatisfy { $0.ask == nil })
    }

    @Test("says unknown when a try was refused after one was lost") func refusedAfterLost() throws {
        var bench = RouterBench()
        bench.request(1)
        bench.openSession()
        _ = try bench.lastAsk()
        bench.step(.disconnected(RouterBench.peer))
        bench.step(.leader(RouterBench.partition, RouterBench.other))
        let second = try bench.lastAsk()
        let full = MeshError(.overloaded, "full", retryAfter: .seconds(1))
        bench.step(.answer(second.number, .outcome(RouterBench.id(1), .failed(full)), from: RouterBench.other))
        #expect(bench.error(1)?.code == .overloaded)
        #expect(bench.error(1)?.accepted == .unknown)
    }

    @Test("goes without a session only if there is none to be had, not if the leader is busy") func noSession() throws {
        var bench = RouterBench()
        bench.request(1)
        let first = try #require(bench.sent().last)
        let busy = MeshError(.overloaded, "busy", retryAfter: .seconds(1))
        bench.step(.answer(first.number, .refused(busy), from: first.to))
        bench.pass(.milliseconds(60))
        let second = try #require(bench.sent().last)
        #expect(second.ask == nil)
        bench.step(.answer(second.number, .session(nil), from: second.to))
        #expect(try bench.lastAsk().ask.session == nil)
    }

    @Test("needs no session for a message with a key, and none for one that is not kept") func withoutSession() throws {
        var bench = RouterBench()
        bench.request(1, key: Fingerprint(high: 1, low: 1))
        var ask = try bench.lastAsk()
        #expect(ask.ask.session == nil)
        bench.request(2, delivery: .ephemeral)
        ask = try bench.lastAsk()
        #expect(ask.ask.session == nil)
    }

    @Test("does not repeat an ephemeral message that may have run") func ephemeral() throws {
        var bench = RouterBench()
        bench.request(1, kind: .ask, delivery: .ephemeral)
        _ = try bench.lastAsk()
        bench.step(.disconnected(RouterBench.peer))
        #expect(bench.error(1)?.code == .unavailable)
        #expect(bench.error(1)?.accepted == .unknown)
        bench.step(.leader(RouterBench.partition, RouterBench.other))
        let sent = bench.sent()
        #expect(sent.isEmpty)
    }

    @Test("asks the next leader for the outcome of what was accepted") func outcomeAfterFailover() throws {
        var bench = RouterBench()
        bench.request(1, kind: .ask)
        bench.openSession()
        let first = try bench.lastAsk()
        bench.step(.answer(first.number, .accepted(RouterBench.id(1)), from: RouterBench.peer))
        #expect(bench.outcome(1) == nil)
        bench.step(.leader(RouterBench.partition, RouterBench.other))
        let second = try bench.lastAsk()
        #expect(second.ask.session == first.ask.session)
        #expect(second.ask.isRetry)
        bench.step(.answer(second.number, .outcome(RouterBench.id(1), .reply([2])), from: RouterBench.other))
        #expect(bench.outcome(1) == .reply([2]))
    }

    @Test("does not forget that a message was accepted, though only an error said so") func acceptedByError() throws {
        var bench = RouterBench()
        bench.request(1, kind: .ask, waitLimit: .seconds(1))
        bench.openSession()
        let first = try bench.lastAsk()
        let deposed = MeshError(.unavailable, "the leader has changed", accepted: .yes, retryAfter: .milliseconds(50))
        bench.step(.answer(first.number, .outcome(RouterBench.id(1), .failed(deposed)), from: RouterBench.peer))
        bench.pass(.milliseconds(60))
        let second = try bench.lastAsk()
        #expect(second.ask.isRetry)
        bench.step(.answer(second.number, .elsewhere(nil), from: second.to))
        for _ in 0..<40 {
            for sent in bench.sent() { bench.step(.answer(sent.number, .elsewhere(nil), from: sent.to)) }
            bench.pass(.milliseconds(50))
        }
        #expect(bench.error(1)?.code == .deadlineExceeded)
        #expect(bench.error(1)?.accepted == .yes)
    }

    @Test("goes on until somebody leads, and says when nobody was found") func nobodyLeads() throws {
        var bench = RouterBench(leader: nil)
        bench.request(1, key: Fingerprint(high: 1, low: 1), waitLimit: .seconds(1))
        for _ in 0..<40 {
            for case .submit(.message(let request), _) in bench.effects {
                bench.step(.unsent(request.requester.number))
            }
            bench.effects.removeAll { if case .submit = $0 { true } else { false } }
            for sent in bench.sent() { bench.step(.answer(sent.number, .elsewhere(nil), from: sent.to)) }
            bench.pass(.milliseconds(50))
        }
        #expect(bench.error(1)?.code == .deadlineExceeded)
        #expect(bench.error(1)?.accepted == .no)
    }

    @Test("asks around when a leader is silent, and does not go back to it though somebody still names it")
    func silent() throws {
        var bench = RouterBench()
        for number in 1...8 as ClosedRange<UInt64> { bench.request(number, key: Fingerprint(high: 1, low: number)) }
        #expect(bench.sent().allSatisfy { $0.to == RouterBench.peer })
        bench.pass(.seconds(3))
        // At first the own shard, which may have a replica.
        #expect(bench.sent().isEmpty)
        for case .submit(.message(let request), _) in bench.effects {
            #expect(request.isRetry)
            bench.step(.answer(request.requester.number, .elsewhere(nil), from: RouterBench.local))
        }
        let asked = bench.sent()
        #expect(asked.map(\.to) == Array(repeating: RouterBench.other, count: 8))
        for ask in asked { bench.step(.answer(ask.number, .elsewhere(RouterBench.peer), from: RouterBench.other)) }
        #expect(bench.relayed().allSatisfy { $0.to == RouterBench.other })
        #expect(bench.sent().isEmpty)
        bench.pass(.milliseconds(60))
        #expect(bench.sent().isEmpty)
        // Its replica hears it again.
        bench.step(.leader(RouterBench.partition, RouterBench.peer))
        bench.pass(.seconds(1))
        for number in 9...12 as ClosedRange<UInt64> { bench.request(number, key: Fingerprint(high: 1, low: number)) }
        #expect(bench.sent().count { $0.to == RouterBench.peer } >= 4)
    }

    @Test("asks those first whose stream did not just break") func broken() {
        var bench = RouterBench()
        for number in 1...8 as ClosedRange<UInt64> { bench.request(number, key: Fingerprint(high: 1, low: number)) }
        _ = bench.sent()
        bench.step(.disconnected(RouterBench.peer))
        bench.pass(.milliseconds(60))
        for case .submit(.message(let request), _) in bench.effects {
            bench.step(.answer(request.requester.number, .elsewhere(nil), from: RouterBench.local))
        }
        let asked = bench.sent()
        #expect(asked.map(\.to) == Array(repeating: RouterBench.other, count: 8))
        // It may lead all the same.
        for ask in asked { bench.step(.answer(ask.number, .elsewhere(RouterBench.peer), from: RouterBench.other)) }
        #expect(bench.sent().map(\.to) == Array(repeating: RouterBench.peer, count: 8))
    }

    /// The own replica was told of the election once, and will not be told again.
    @Test("asks the own replica when an elected leader says that it does not lead") func notYet() throws {
        var bench = RouterBench()
        bench.request(1, key: Fingerprint(high: 1, low: 1))
        let first = try bench.lastAsk()
        bench.step(.answer(first.number, .elsewhere(nil), from: RouterBench.peer))
        bench.pass(.milliseconds(60))
        let own = try #require(bench.submittedMessage())
        bench.step(.answer(own, .elsewhere(RouterBench.peer), from: RouterBench.local))
        #expect(try bench.lastAsk().to == RouterBench.peer)
    }

    @Test("keeps nothing of what is over") func forgets() throws {
        var bench = RouterBench()
        bench.request(1)
        bench.openSession()
        let ask = try bench.lastAsk()
        bench.step(.answer(ask.number, .accepted(RouterBench.id(1)), from: RouterBench.peer))
        #expect(bench.router.count == 0)
    }

    /// A node without replicas hears of no leader by itself.
    @Test("asks others for a session when nobody here knows the leader, and pauses between those who name each other")
    func strangers() throws {
        var bench = RouterBench(leader: nil)
        bench.request(1)
        // At first the own shard, which has no replica.
        let own = bench.submittedSession()
        bench.step(.unsent(try #require(own)))
        bench.pass(.milliseconds(60))
        var asked = try #require(bench.sent().last)
        #expect(asked.to != RouterBench.local)
        var hops = 0
        for _ in 0..<20 {
            let other = asked.to == RouterBench.peer ? RouterBench.other : RouterBench.peer
            bench.step(.answer(asked.number, .elsewhere(other), from: asked.to))
            guard let next = bench.sent().last else { break }
            hops += 1
            asked = next
        }
        #expect(hops < 5)
        bench.pass(.milliseconds(60))
        asked = try #require(bench.sent().last)
        bench.step(.answer(asked.number, .session(RouterBench.session), from: asked.to))
        #expect(try bench.lastAsk().ask.session == .init(session: RouterBench.session, number: 1))
    }

    @Test("remembers who answered as only a leader does, and asks it first the next time") func wordOfLeader() throws {
        for answer in [.refused(MeshError(.notFound, "nobody is there")), .outcome(RouterBench.id(1), .reply([1]))]
            as [PartitionAnswer]
        {
            var bench = RouterBench(leader: nil)
            bench.request(1, delivery: .ephemeral)
            bench.step(.unsent(try #require(bench.submittedMessage())))
            bench.pass(.milliseconds(60))
            let asked = try bench.lastAsk()
            #expect(asked.to != RouterBench.local)
            bench.step(.answer(asked.number, answer, from: asked.to))
            bench.request(2, delivery: .ephemeral)
            #expect(try bench.lastAsk().to == asked.to)
        }
    }

    @Test("brings a delivery to one member after another until somebody knows the leader") func deliveries() {
        var bench = RouterBench(leader: nil)
        var receivers: Set<NodeID> = []
        for number in 0..<64 as Range<UInt64> {
            let delivery = Delivery(source: Partition(index: 1), stream: 1, first: number + 1, letters: [])
            bench.step(.deliver(OutboxDelivery(delivery), to: RouterBench.partition, isUnheard: false))
            for sent in bench.sent() { receivers.insert(sent.to) }
        }
        #expect(receivers == [RouterBench.peer, RouterBench.other])
    }

    /// Of a dead one that somebody named late nobody else would say so.
    @Test("takes nobody for the leader who does not answer deliveries") func unheardDeliveries() {
        var bench = RouterBench()
        let delivery = Delivery(source: Partition(index: 1), stream: 1, first: 1, letters: [])
        func receiver(isUnheard: Bool) -> NodeID? {
            bench.step(.deliver(OutboxDelivery(delivery), to: RouterBench.partition, isUnheard: isUnheard))
            return bench.sent().last?.to
        }
        // Though it is asked again: one that has no room answers, and leads.
        #expect((0..<9).allSatisfy { _ in receiver(isUnheard: false) == RouterBench.peer })
        let others = Set((0..<32).map { _ in receiver(isUnheard: true) })
        #expect(others == [RouterBench.peer, RouterBench.other])
        #expect(bench.router.leader(of: RouterBench.partition) == nil)
        // One that was named after the latest delivery is not meant.
        let last = receiver(isUnheard: false)
        let leader = last == RouterBench.peer ? RouterBench.other : RouterBench.peer
        bench.step(.leader(RouterBench.partition, leader))
        #expect(receiver(isUnheard: true) == leader)
    }

    @Test("learns from answers to deliveries who leads, and who does not") func answeredDeliveries() {
        var bench = RouterBench(leader: nil)
        var leader: NodeID? { bench.router.leader(of: RouterBench.partition) }
        func answer(_ verdict: DeliveryAnswer.Verdict, naming named: NodeID? = nil, from node: NodeID) {
            let answer = DeliveryAnswer(destination: RouterBench.partition, stream: 1, verdict: verdict)
            bench.step(.deliveryAnswer(answer, leader: named, from: node))
        }
        answer(.expects(2), from: RouterBench.peer)
        #expect(leader == RouterBench.peer)
        // Whoever knows nobody says nothing of others.
        answer(.later, from: RouterBench.other)
        #expect(leader == RouterBench.peer)
        answer(.later, from: RouterBench.peer)
        #expect(leader == nil)
        answer(.later, naming: RouterBench.other, from: RouterBench.peer)
        #expect(leader == RouterBench.other)
        // Only the replica here can say that it leads; another node's word is late, and would keep deliveries here for ever.
        answer(.later, naming: RouterBench.local, from: RouterBench.peer)
        #expect(leader == RouterBench.other)
        answer(.later, naming: RouterBench.local, from: RouterBench.other)
        #expect(leader == nil)
        bench.step(.leader(RouterBench.partition, RouterBench.local))
        answer(.expects(2), from: RouterBench.peer)
        answer(.later, from: RouterBench.local)
        #expect(leader == RouterBench.local)
    }

    @Test("wakes for each request in its time, though most end long before their deadlines") func deadlines() throws {
        var bench = RouterBench()
        bench.request(1, key: Fingerprint(ofKey: "a", path: path("/meshnode/echo/a")), waitLimit: .seconds(3))
        for number in 2..<3_000 as Range<UInt64> {
            bench.request(number, key: Fingerprint(ofKey: "\(number)", path: path("/meshnode/echo/a")))
            let (_, attempt, node) = try bench.lastAsk()
            bench.step(.answer(attempt, .accepted(RouterBench.id(number)), from: node))
        }
        bench.effects = []
        bench.pass(.milliseconds(2_100))
        #expect(bench.submittedMessage() != nil)
        bench.pass(.seconds(1))
        #expect(bench.error(1)?.code == .deadlineExceeded)
    }

    /// Nothing would tell it of the leader again.
    @Test(
        "does not forget a leader that is elected and not ready yet", arguments: [RouterBench.local, RouterBench.peer])
    func notReady(leader: NodeID) throws {
        var bench = RouterBench(leader: leader)
        bench.request(1, key: Fingerprint(high: 1, low: 1))
        let number = try #require(leader == RouterBench.local ? bench.submittedMessage() : bench.sent().last?.number)
        bench.step(.answer(number, .elsewhere(leader), from: leader))
        #expect(bench.router.leader(of: RouterBench.partition) == leader)
        bench.pass(.milliseconds(60))
        #expect((leader == RouterBench.local ? bench.submittedMessage() : bench.sent().last?.number) != number)
        #expect(bench.error(1) == nil)
    }
}
