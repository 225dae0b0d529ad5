import MeshCore
import MeshMailboxes
import Testing

@Suite("Actors whose turns are transactions") struct LeadTransactionTests {
    private static let actor = "/hosted/a"
    private static let fault = TurnReport.End.failed(.fault, MeshError(.handlerFailed, "OSError: down"))
    private static let refusal: TurnReport.End = {
        var error = MeshError(.handlerFailed, "too low")
        error.cause = HandlerCause(code: "no_funds", details: #"{"left":2}"#, isRefusal: true)
        return .failed(.refusal, error)
    }()

    /// Only the first actor fails, and only on messages with the body 1.
    private func group(failingWith end: TurnReport.End) -> LeadGroup {
        let backoff = Backoff(.constant, first: .seconds(1), max: .seconds(1))
        let group = LeadGroup.ready(kinds: TestKinds(retry: RetryPolicy(faultsUpTo: 3, backoff: backoff)))
        group.handler = { order, _ in
            order.path == path(Self.actor) && order.envelope.message.body == [1]
                ? end : .finished(TurnResult(reply: [7]))
        }
        return group
    }

    private func run(_ group: LeadGroup, seconds: Int = 0) {
        for second in 0...seconds {
            if second > 0 { group.pass(.seconds(1)) }
            group.settle()
            while let run = group.hosted.first {
                group.finish(run)
                group.settle()
            }
        }
    }

    private func letters(of group: LeadGroup) throws -> [DeadLetterRecord] {
        try group.nodes[0].replica.disk.range(PartitionKeys.deadLetters).map {
            try DeadLetterRecord(decoding: $0.value)
        }
    }

    private func send(_ callbacks: Callbacks, body: UInt8 = 1, deadline: UInt64? = nil, in group: LeadGroup) {
        var envelope = Envelope(
            Message(id: id(1), body: [body], deadline: deadline), kind: callbacks.onReply == nil ? .tell : .ask,
            replyTo: path("/hosted/sender"))
        envelope.callbacks = callbacks
        group.inject([.enqueue(Enqueue(Letter(path(Self.actor), envelope)))])
    }

    private func callbacks(of group: LeadGroup) -> [(call: [UInt8], outcome: Outcome)] {
        group.runs.compactMap(\.order.envelope.callback)
    }

    @Test("a caller gets a refusal with its cause, and so does a repetition of its key") func refusedCall() throws {
        let group = self.group(failingWith: Self.refusal)
        group.call(1, to: Self.actor, key: 5)
        self.run(group)
        group.submit(group.letter(2, to: Self.actor, key: 5, body: [1]))
        self.run(group)
        #expect(try group.ran == [1] && self.letters(of: group).isEmpty)
        #expect([1, 2].map { group.error(to: $0)?.cause?.details } == [#"{"left":2}"#, #"{"left":2}"#])
    }

    @Test("after a call's last attempt, its key is free and no dead letter remains") func failedCall() throws {
        let group = self.group(failingWith: Self.fault)
        group.call(1, to: Self.actor, key: 5)
        self.run(group, seconds: 3)
        #expect(group.ran == [1, 1, 1] && group.error(to: 1)?.code == .handlerFailed)
        group.call(2, to: Self.actor, key: 5)
        self.run(group)
        #expect(try group.reply(to: 2) == [7] && self.letters(of: group).isEmpty)
    }

    @Test("a caller gets the fault when its deadline leaves no time for another attempt") func shortDeadline() {
        let group = self.group(failingWith: Self.fault)
        group.submit(group.letter(1, to: Self.actor, deadline: group.wall + 500))
        self.run(group)
        #expect(group.ran == [1] && group.error(to: 1)?.message == "OSError: down")
    }

    @Test("a send that is refused or fails is kept, and the next message runs at once", arguments: [true, false])
    func sent(isRefused: Bool) throws {
        let group = self.group(failingWith: isRefused ? Self.refusal : Self.fault)
        group.send(1, to: Self.actor)
        group.send(2, to: Self.actor)
        self.run(group, seconds: isRefused ? 0 : 2)
        #expect(group.ran == (isRefused ? [1, 2] : [1, 1, 1, 2]))
        #expect(try self.letters(of: group).map(\.quota) == [.kept])
        #expect(try self.letters(of: group).map(\.reason) == [isRefused ? "no_funds: too low" : "OSError: down"])
    }

    @Test("a refusal goes to on_error, and leaves no dead letter") func refusalCallsBack() throws {
        let group = self.group(failingWith: Self.refusal)
        self.send(Callbacks(onReply: [3], onError: [4]), in: group)
        self.run(group)
        let callback = try #require(self.callbacks(of: group).first)
        guard case .failed(let error) = callback.outcome else { throw MeshError(.internalError, "it has a reply") }
        #expect(try callback.call == [4] && error.cause?.code == "no_funds" && self.letters(of: group).isEmpty)
    }

    @Test("a fault that has called on_error cannot be replayed, and any other can", arguments: [true, false])
    func replay(hasOnError: Bool) throws {
        let group = self.group(failingWith: Self.fault)
        self.send(Callbacks(onReply: [3], onError: hasOnError ? [4] : nil), in: group)
        self.run(group, seconds: 3)
        #expect(try self.letters(of: group).count == 1)
        group.handler = { _, _ in .finished(TurnResult(reply: [7])) }
        group.inject([.deadLetters(.replay(path(Self.actor), [1]))])
        self.run(group)
        #expect(self.callbacks(of: group).map(\.call) == [hasOnError ? [4] : [3]])
        #expect(try self.letters(of: group).count == (hasOnError ? 1 : 0))
    }

    @Test("a run that waits gets the fault, and no dead letter remains") func waitingRun() throws {
        let group = self.group(failingWith: Self.fault)
        self.send(Callbacks(onReply: [3], onError: [4], senderWaits: true), in: group)
        self.run(group, seconds: 3)
        #expect(try self.callbacks(of: group).map(\.call) == [[4]] && self.letters(of: group).isEmpty)
    }

    @Test("an expired send ends like a refused one", arguments: [true, false]) func expired(hasOnError: Bool) throws {
        let group = self.group(failingWith: Self.fault)
        self.send(Callbacks(onReply: [3], onError: hasOnError ? [4] : nil), deadline: group.wall - 1, in: group)
        self.run(group, seconds: 1)
        #expect(self.callbacks(of: group).map(\.call) == (hasOnError ? [[4]] : []))
        #expect(try self.letters(of: group).count == (hasOnError ? 0 : 1))
    }

    @Test("full dead letters pause the actor that has filled them, and none is dropped") func full() throws {
        let group = self.group(failingWith: Self.refusal)
        let most = UInt64(PartitionRules().deadLettersMax)
        for number in 1...most + 1 {
            group.submit(group.letter(number, to: Self.actor, asks: false, body: [1]))
            self.run(group)
        }
        #expect(try self.letters(of: group).map(\.id) == (1...most).map(id))
        group.handler = { _, _ in Self.refusal }
        group.send(most + 2, to: "/inline/other")
        self.run(group, seconds: 12)
        #expect(group.record(of: Self.actor)?.count == 1 && group.ran.count { $0 == most + 1 } == 1)
        #expect(try self.letters(of: group).last?.path == path("/inline/other"))
        group.inject([.deadLetters(.purge([1, 2]))])
        self.run(group, seconds: 6)
        #expect(try self.letters(of: group).last?.id == id(most + 1))
    }

    @Test("a message without a worker waits, and uses no attempt") func postponed() throws {
        let group = self.group(failingWith: .failed(.postponed, MeshError(.unavailable, "no worker")))
        group.call(1, to: Self.actor)
        self.run(group, seconds: 10)
        #expect(group.answers(to: 1) == [.accepted(id(1))])
        group.handler = { _, _ in .finished(TurnResult(reply: [7])) }
        self.run(group, seconds: 1)
        #expect(try group.reply(to: 1) == [7] && self.letters(of: group).isEmpty)
    }
}
