import MeshCore
import MeshMailboxes
import Testing

/// Two partitions whose actors write to each other, with a network between them that loses, repeats and delays.
private struct Pair {
    let groups: [LeadGroup]
    /// An inline actor of each partition, and a hosted one.
    let inline: [String]
    let hosted: [String]
    /// Another inline actor of each.
    let others: [String]

    init(kinds: TestKinds = TestKinds()) {
        let placement = Placement(cluster: ClusterID(high: 3, low: 4), partitions: 2)
        self.groups = [0, 1].map {
            LeadGroup(kinds: kinds, partition: Partition(index: $0), placement: placement, seed: UInt64($0) + 1)
        }
        func find(_ kind: String, _ index: UInt16, after first: Int = 0) -> String {
            (first..<200).map { "/\(kind)/\($0)" }.first { placement.partition(of: path($0)).index == index } ?? ""
        }
        self.inline = [find("inline", 0), find("inline", 1)]
        self.hosted = [find("hosted", 0), find("hosted", 1)]
        self.others = [find("inline", 0, after: 100), find("inline", 1, after: 100)]
        for group in self.groups {
            group.elect(0)
            group.settle()
        }
    }

    /// Every message says where the next goes, and how often; each leaves its count.
    func forward(to next: [String]) {
        for (place, group) in self.groups.enumerated() {
            group.handler = { order, state in
                let count = (state[[0]]?.first ?? 0) + 1
                state[[0]] = [count]
                let left = order.envelope.message.body.first ?? 0
                var letters: [Letter] = []
                if left > 0 {
                    let number = order.envelope.message.id.low &* 1_000 &+ UInt64(left)
                    letters = [
                        Letter(path(next[1 - place]), Envelope(Message(id: id(number), body: [left - 1])))
                    ]
                }
                return .finished(
                    TurnResult(changes: [StateChange(key: [0], value: [count])], keys: 1, letters: letters))
            }
        }
    }

    /// Carries what is under way; `fate` says how often each delivery, and each answer, arrives.
    func carry(_ fate: () -> Int = { 1 }) {
        for _ in 0..<100 {
            for group in self.groups { group.settle() }
            var moved = false
            for (place, group) in self.groups.enumerated() {
                let deliveries = group.deliveries
                group.deliveries = []
                for (delivery, destination) in deliveries {
                    moved = true
                    for _ in 0..<fate() {
                        self.groups[Int(destination.index)].request(
                            .delivery(delivery, from: Requester(node: nil, number: UInt64(place))))
                    }
                }
                let answers = group.deliveryAnswers
                group.deliveryAnswers = []
                for (answer, route) in answers {
                    moved = true
                    for _ in 0..<fate() { self.groups[Int(route.number)].request(.delivered(answer)) }
                }
            }
            if !moved { return }
        }
    }
}

@Suite("A partition's leader and messages between actors")
struct LeadOutboxTests {
    @Test(
        "messages to other partitions arrive once and in order, whatever the network loses and repeats",
        arguments: 0..<8 as Range<UInt64>)
    func chain(seed: UInt64) {
        let pair = Pair()
        pair.forward(to: pair.inline)
        var random = RandomSource(seed: seed)
        pair.groups[0].submit(pair.groups[0].letter(1, to: pair.inline[0], asks: false, body: [9]))
        for _ in 0..<60 {
            pair.carry { Int.random(in: 0...2, using: &random) }
            for group in pair.groups { group.pass(.milliseconds(600)) }
        }
        pair.carry()
        #expect(pair.groups[0].value([0], of: pair.inline[0]) == [5], "seed \(seed)")
        #expect(pair.groups[1].value([0], of: pair.inline[1]) == [5], "seed \(seed)")
        for group in pair.groups { #expect(group.nodes[0].replica.state.waitingOutboxes.isEmpty, "seed \(seed)") }
    }

    @Test("who sends may have a path as long as paths may be")
    func longPath() throws {
        let pair = Pair()
        pair.forward(to: pair.inline)
        let placement = Placement(cluster: ClusterID(high: 3, low: 4), partitions: 2)
        let stem = "/inline/" + [String](repeating: String(repeating: "s", count: 120), count: 4).joined(separator: "/")
        let long = try #require(
            (10..<99).map { "\(stem)/\($0)" }.first { placement.partition(of: path($0)).index == 0 })
        pair.groups[0].submit(pair.groups[0].letter(1, to: long, asks: false, body: [1]))
        pair.carry()
        #expect(pair.groups[1].value([0], of: pair.inline[1]) == [1])
    }

    @Test("nothing leaves the outbox before the turn that sent it is committed")
    func nothingBeforeCommit() {
        let pair = Pair()
        pair.forward(to: pair.inline)
        pair.groups[0].submit(pair.groups[0].letter(1, to: pair.inline[0], asks: false, body: [1]))
        pair.groups[0].flush()
        #expect(pair.groups[0].ran == [1] && pair.groups[0].deliveries.isEmpty)
        pair.groups[0].commit()
        #expect(pair.groups[0].deliveries.count == 1)
    }

    @Test("what a leader did not bring there, the next one does")
    func nextLeader() {
        let pair = Pair()
        pair.forward(to: pair.inline)
        pair.groups[0].submit(pair.groups[0].letter(1, to: pair.inline[0], asks: false, body: [1]))
        pair.groups[0].settle()
        pair.groups[0].deliveries = []
        pair.groups[0].elect(0)
        pair.carry()
        #expect(pair.groups[1].value([0], of: pair.inline[1]) == [1])
    }

    @Test("a full destination pauses only the actors that send to it, until it has room")
    func fullDestination() {
        let pair = Pair(kinds: TestKinds(mailboxLimit: 3))
        pair.forward(to: pair.hosted)
        let source = pair.groups[0]
        for number in 1...4 {
            source.submit(source.letter(UInt64(number), to: pair.inline[0], asks: false, body: [1]))
            pair.carry()
        }
        // The third made it full; the fourth was not run.
        #expect(source.ran == [1, 2, 3])
        let other = pair.others[0]
        source.submit(source.letter(9, to: other, asks: false, body: [0]))
        source.settle()
        #expect(source.ran == [1, 2, 3, 9])
        for _ in 0..<3 {
            while let run = pair.groups[1].hosted.first {
                pair.groups[1].finish(run)
                pair.carry()
            }
            source.pass(.seconds(2))
            pair.carry()
        }
        #expect(source.ran.contains(4))
    }

    @Test("who delays messages to an actor that has its limit of them pauses; who sends others does not")
    func fullOfTimers() {
        let pair = Pair(kinds: TestKinds(mailboxLimit: 2))
        let (source, target) = (pair.groups[0], pair.inline[1])
        source.handler = { order, _ in
            let wait = order.envelope.message.body == [1] ? source.wall + 3_600_000 : nil
            let message = Message(id: id(order.envelope.message.id.low + 100), body: [0])
            return .finished(TurnResult(letters: [Letter(path(target), Envelope(message), notBefore: wait)]))
        }
        for number in 1...2 as ClosedRange<UInt64> {
            source.submit(source.letter(number, to: pair.inline[0], asks: false, body: [1]))
            pair.carry()
        }
        source.submit(source.letter(3, to: pair.inline[0], asks: false, body: [1]))
        source.submit(source.letter(4, to: pair.others[0], asks: false, body: [0]))
        pair.carry()
        #expect(source.ran == [1, 2, 4])
        #expect(pair.groups[1].ran == [104])
        source.pass(.seconds(2))
        pair.carry()
        #expect(source.ran == [1, 2, 4, 3])
    }

    @Test("a full mailbox is asked about when what is in flight is over, and the leader is not due before")
    func asksAfterFlight() {
        let pair = Pair(kinds: TestKinds(mailboxLimit: 3))
        pair.forward(to: pair.hosted)
        let source = pair.groups[0]
        for number in 1...3 {
            source.submit(source.letter(UInt64(number), to: pair.inline[0], asks: false, body: [1]))
            pair.carry()
        }
        source.pass(.milliseconds(500))
        source.submit(source.letter(9, to: pair.others[0], asks: false, body: [1]))
        source.settle()
        let sent = source.deliveries.count
        // The question is due a second after the answer `full`, the delivery is given up half a second later.
        source.pass(.milliseconds(700))
        #expect(source.nodes[0].lead.nextWake > source.now)
        #expect(source.deliveries.count == sent)
        source.pass(.milliseconds(400))
        #expect(source.deliveries.last?.0.asks == [path(pair.hosted[1])])
    }

    @Test("an actor whose own mailbox is full is not paused, so no cycle waits for ever")
    func cycle() {
        let pair = Pair(kinds: TestKinds(mailboxLimit: 2))
        pair.forward(to: pair.inline)
        for (place, group) in pair.groups.enumerated() {
            group.inject(
                (1...4).map { number in
                    var letter = group.letter(UInt64(place * 10 + number), to: pair.inline[place], asks: false)
                    letter.envelope.message.body = [3]
                    return .enqueue(Enqueue(letter))
                })
        }
        for _ in 0..<40 {
            pair.carry()
            for group in pair.groups { group.pass(.milliseconds(500)) }
        }
        #expect(pair.groups.allSatisfy { $0.nodes[0].replica.state.totals.messages == 0 })
        let processed = zip(pair.groups, pair.inline).map { Int($0.value([0], of: $1)?.first ?? 0) }
        #expect(processed.reduce(0, +) == 32)
    }

    @Test("clients that keep an actor's mailbox full do not fill the next one without end", arguments: [false, true])
    func row(isNear: Bool) {
        let pair = Pair(kinds: TestKinds(mailboxLimit: 4))
        let last = pair.hosted[isNear ? 0 : 1]
        pair.forward(to: [last, last])
        for number in 1...400 as ClosedRange<UInt64> {
            pair.groups[0].submit(pair.groups[0].letter(number, to: pair.inline[0], asks: false, body: [1]))
            pair.carry()
            if number.isMultiple(of: 4) { pair.groups[0].pass(.milliseconds(500)) }
        }
        #expect((4...12).contains(pair.groups[isNear ? 0 : 1].record(of: last)?.count ?? 0))
        #expect(pair.groups[0].record(of: pair.inline[0])?.count == 4)
    }

    @Test("who asks gets the answer under his name for it; who tells hears only of a message that is given up")
    func news() throws {
        let backoff = Backoff(.constant, first: .milliseconds(10), max: .milliseconds(10))
        let pair = Pair(kinds: TestKinds(retry: RetryPolicy([RetryPolicy.Rule(attemptsMax: 2, backoff: backoff)])))
        let (source, target) = (pair.groups[0], pair.groups[1])
        source.handler = { order, _ in
            let envelope = order.envelope
            guard envelope.replyTo == nil, envelope.kind == .tell else { return .finished(TurnResult()) }
            let letters = [Envelope.Kind.ask, .tell].map { kind in
                let message = Message(
                    id: id(envelope.message.id.low * 10 + UInt64(kind.rawValue)), body: envelope.message.body)
                return Letter(path(pair.inline[1]), Envelope(message, kind: kind, reference: "\(kind)"))
            }
            return .finished(TurnResult(letters: letters))
        }
        target.handler = { order, _ in
            order.envelope.message.body == [1]
                ? .finished(TurnResult(reply: [5]))
                // More than a message may have: what is said of it is cut.
                : .failed(.crashed, MeshError(.handlerFailed, "it died" + String(repeating: "!", count: 2 << 20)))
        }
        func heard() -> [Envelope] { source.runs.map(\.order.envelope).filter { $0.inReplyTo != nil } }
        source.submit(source.letter(1, to: pair.inline[0], asks: false, body: [1]))
        pair.carry()
        let answer = try #require(heard().first)
        #expect(heard().count == 1 && answer.kind == .reply && answer.message.body == [5] && answer.reference == "ask")
        #expect(answer.inReplyTo == id(11) && answer.message.sender == pair.inline[1])
        // Those that fail are tried again, then both senders hear of it, and nobody of the news themselves.
        source.submit(source.letter(2, to: pair.inline[0], asks: false, body: [2]))
        for _ in 0..<8 {
            pair.carry()
            for group in pair.groups { group.pass(.milliseconds(20)) }
        }
        let news = heard().dropFirst()
        #expect(news.map(\.kind) == [.failure, .failure] && news.map(\.reference) == ["ask", "tell"])
        #expect(
            news.allSatisfy {
                $0.replyTo == nil && String(decoding: $0.message.body, as: UTF8.self).contains("it died")
            })
        for group in pair.groups { #expect(group.nodes[0].replica.state.totals.messages == 0) }
    }

    @Test("who tells hears of a message that expired before its turn")
    func expiredNews() {
        let pair = Pair()
        let source = pair.groups[0]
        source.handler = { order, _ in
            guard order.envelope.replyTo == nil, order.envelope.kind == .tell else { return .finished(TurnResult()) }
            let message = Message(id: id(99), body: [], deadline: source.wall + 1_000)
            return .finished(TurnResult(letters: [Letter(path(pair.hosted[1]), Envelope(message, reference: "r"))]))
        }
        pair.groups[1].request(
            .message(
                MessageRequest(
                    requester: Requester(node: nil, number: 7),
                    letter: pair.groups[1].letter(7, to: pair.hosted[1], asks: false))))
        source.submit(source.letter(1, to: pair.inline[0], asks: false))
        pair.carry()
        // Its actor is at a turn that does not end in time.
        pair.groups[1].pass(.seconds(2))
        if let run = pair.groups[1].hosted.first { pair.groups[1].finish(run) }
        pair.carry()
        #expect(source.runs.last?.order.envelope.kind == .failure && source.runs.last?.order.envelope.reference == "r")
    }

    @Test("letters that belong to another partition are not taken")
    func foreignLetters() {
        let pair = Pair()
        let letter = Letter(path(pair.inline[0]), Envelope(Message(id: id(1), body: [0])))
        let delivery = Delivery(source: Partition(index: 0), stream: 1, first: 1, letters: [letter])
        pair.groups[1].request(.delivery(OutboxDelivery(delivery), from: Requester(node: nil, number: 0)))
        pair.groups[1].settle()
        #expect(pair.groups[1].deliveryAnswers.isEmpty && pair.groups[1].commands.isEmpty)
    }
}
