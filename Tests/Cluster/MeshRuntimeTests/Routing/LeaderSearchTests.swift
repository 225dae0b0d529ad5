import MeshCore
import MeshMailboxes
import MeshRuntime
import Testing

/// A partition without a leader, and clients that keep coming.
@Suite struct LeaderSearchTests {
    private var bench = RouterBench(leader: nil)
    private var requests: UInt64 = 0

    /// Ten requests a second, and nobody knows a leader. Returns how often other nodes were asked.
    private mutating func search(seconds: Int, withKeys: Bool) -> Int {
        var asked = 0
        for tick in 0..<seconds * 100 {
            if tick % 10 == 0 { self.request(withKey: withKeys) }
            self.bench.pass(.milliseconds(10))
            asked += self.answer { _ in .elsewhere(nil) }
        }
        return asked
    }

    private mutating func request(withKey: Bool) {
        self.requests += 1
        let key = withKey ? Fingerprint(high: 1, low: self.requests) : nil
        self.bench.request(self.requests, key: key, waitLimit: .seconds(3))
    }

    /// There is no replica here; the others say this. Returns how often.
    private mutating func answer(_ answer: (PartitionFrame) -> PartitionAnswer) -> Int {
        var asked = 0
        while !self.bench.effects.isEmpty {
            switch self.bench.effects.removeFirst() {
            case .submit(.message(let request), _):
                self.bench.step(.answer(request.requester.number, .elsewhere(nil), from: RouterBench.local))
            case .submit(.openSession(let requester), _):
                self.bench.step(.answer(requester.number, .elsewhere(nil), from: RouterBench.local))
            case .send(let frame, let number, let node):
                asked += 1
                self.bench.step(.answer(number, answer(frame), from: node))
            default: break
            }
        }
        return asked
    }

    @Test(arguments: [true, false]) mutating func requestsBackOffTogether(withKeys: Bool) {
        _ = self.search(seconds: 3, withKeys: withKeys)
        let asked = self.search(seconds: 10, withKeys: withKeys)
        #expect((10...500).contains(asked), "for 100 requests")
    }

    @Test(arguments: [true, false]) mutating func whatOneFindsEndsThePausesOfAll(withKeys: Bool) {
        _ = self.search(seconds: 5, withKeys: withKeys)
        #expect(self.bench.router.count >= 30)
        self.request(withKey: true)
        for _ in 0..<2 {
            _ = self.answer { frame in
                guard case .message(let ask, _) = frame else { return .session(RouterBench.session) }
                return .accepted(ask.letter.envelope.message.id)
            }
            self.bench.pass(.zero)
        }
        #expect(self.bench.router.count == 0)
    }

    @Test mutating func aSessionIsOpenedWhereALeaderIsNamedAfterALongSearch() {
        _ = self.search(seconds: 5, withKeys: false)
        self.request(withKey: false)
        var isNamed = false
        let asked = self.answer { _ in
            exchange(&isNamed, with: true) ? .refused(MeshError(.overloaded, "")) : .elsewhere(NodeID(high: 0, low: 9))
        }
        #expect(asked == 2)
    }

    @Test mutating func sessionsAreOpenedAtTheSuccessorOfALeaderThatHangs() {
        self.bench.step(.leader(RouterBench.partition, RouterBench.peer))
        self.request(withKey: false)
        for _ in 0..<2 { self.bench.step(.leader(RouterBench.partition, RouterBench.other)) }
        let asked = self.bench.sent().map(\.to)
        #expect(asked == [RouterBench.peer, RouterBench.other])
    }

    @Test mutating func aSearchEndsWithItsLastRequest() {
        _ = self.search(seconds: 5, withKeys: true)
        for number in 1...self.requests { self.bench.step(.cancel(number)) }
        self.request(withKey: true)
        _ = self.answer { _ in .elsewhere(nil) }
        self.bench.pass(.milliseconds(50))
        let asked = self.answer { _ in .elsewhere(nil) }
        #expect(asked == 1)
    }
}
