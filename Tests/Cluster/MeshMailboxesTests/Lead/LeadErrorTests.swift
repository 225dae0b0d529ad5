import MeshCore
import MeshMailboxes
import Testing

@Suite("Errors that no retry rule matches") struct LeadErrorTests {
    private static let error = TurnReport.End.failed(
        FailureType("no_funds"), MeshError(.handlerFailed, "no_funds: too low", accepted: .yes))

    /// A group whose actors fail on every message but those with the body 2.
    private func group(_ kinds: TestKinds = TestKinds()) -> LeadGroup {
        let group = LeadGroup.ready(kinds: kinds)
        group.handler = { order, _ in order.envelope.message.body == [2] ? .finished(TurnResult()) : Self.error }
        return group
    }

    private func runAll(_ group: LeadGroup) {
        group.settle()
        while let run = group.hosted.first {
            group.finish(run)
            group.settle()
        }
    }

    private func letters(of group: LeadGroup) throws -> [DeadLetterRecord] {
        try group.nodes[0].replica.disk.range(PartitionKeys.deadLetters).map {
            try DeadLetterRecord(decoding: $0.value)
        }
    }

    @Test("a sent message is kept, and the next one runs without a pause", arguments: ["/inline/a", "/hosted/a"])
    func sent(to actor: String) throws {
        let group = self.group()
        group.send(1, to: actor)
        group.send(2, to: actor)
        self.runAll(group)
        #expect(group.ran == [1, 2])
        let letters = try self.letters(of: group)
        #expect(letters.map(\.id) == [id(1)] && letters.map(\.quota) == [.kept])
        #expect(letters.first?.reason == "no_funds: too low" && letters.first?.failures == 1)
        #expect(group.record(of: actor)?.isBusy != true)
    }

    @Test("a timer's tick, a reply and a failure are kept too", arguments: [Envelope.Kind.timer, .reply, .failure])
    func others(kind: Envelope.Kind) throws {
        let group = self.group()
        group.inject([.enqueue(Enqueue(Letter(path("/hosted/a"), Envelope(Message(id: id(1), body: []), kind: kind))))])
        self.runAll(group)
        #expect(try self.letters(of: group).map(\.id) == [id(1)])
    }

    @Test("the actor that sent the message gets no failure, so it cannot loop")
    func sender() throws {
        let group = self.group()
        let envelope = Envelope(Message(id: id(1), body: [1]), replyTo: path("/hosted/sender"))
        group.inject([.enqueue(Enqueue(Letter(path("/hosted/a"), envelope)))])
        self.runAll(group)
        #expect(group.runs.map(\.order.envelope.kind) == [.tell])
        #expect(try self.letters(of: group).map(\.path) == [path("/hosted/a")])
    }

    @Test("a caller gets the error, and nothing is kept") func called() throws {
        let group = self.group()
        group.call(1, to: "/hosted/a")
        self.runAll(group)
        #expect(group.error(to: 1)?.message == "no_funds: too low")
        #expect(try self.letters(of: group).isEmpty)
    }

    @Test("the node's own actors get no dead letter") func system() throws {
        let group = self.group()
        group.send(1, to: "/system/a")
        self.runAll(group)
        #expect(try group.ran == [1] && self.letters(of: group).isEmpty)
    }

    @Test("a flood of them pauses the actor, and none is dropped", arguments: ["/inline/a", "/hosted/a"])
    func flood(at actor: String) throws {
        let group = self.group()
        group.handler = { _, _ in Self.error }
        let most = UInt64(PartitionRules().deadLettersMax)
        for number in 1...most + 2 {
            group.send(number, to: actor)
            self.runAll(group)
        }
        #expect(try self.letters(of: group).map(\.id) == (1...most).map(id))
        #expect(group.record(of: actor)?.count == 2)
    }
}
