import MeshCore
import MeshMailboxes
import MeshRaft
import Testing

@Suite("A partition's leader is not woken for nothing")
struct LeadWakeTests {
    private static func ready(_ change: (inout LeadLimits) -> Void) -> LeadGroup {
        var limits = LeadLimits()
        change(&limits)
        return LeadGroup.ready(limits: limits)
    }

    @Test("a leader is not due while it waits for inline turns to be reported")
    func inlineLimit() {
        let group = Self.ready { $0.inlineTurnsMax = 1 }
        var wakes: [Instant] = []
        group.handler = { [unowned group] order, _ in
            if order.envelope.message.id == id(1) {
                group.call(2, to: "/inline/b")
                wakes.append(group.nodes[0].lead.nextWake)
            }
            return .finished(TurnResult(reply: order.envelope.message.body))
        }
        group.call(1, to: "/inline/a")
        group.settle()
        #expect(wakes.count == 1 && wakes.allSatisfy { $0 > group.now })
        #expect(group.reply(to: 1) == [1] && group.reply(to: 2) == [2])
    }

    @Test("a mailbox that is full when a leader begins is worked off, though more is sent and refused at once")
    func fullMailbox() {
        let group = LeadGroup.ready(replicas: 2, kinds: TestKinds(mailboxLimit: 3))
        for number in 1...3 as ClosedRange<UInt64> { group.send(number, to: "/hosted/a") }
        group.settle()
        group.elect(1)
        group.send(4, to: "/hosted/a")
        #expect(group.error(to: 4)?.code == .overloaded)
        group.settle()
        #expect(group.hosted.map(\.node) == [1])
    }

    @Test("a message that cannot be read is tried again after a pause, and not before")
    func unreadableMessage() {
        let group = LeadGroup.ready()
        group.holdsReads = true
        group.inject([enqueue(1, to: "/hosted/a")])
        for _ in 1...3 {
            group.settle()
            let reads = group.heldReads
            #expect(reads.count == 1)
            group.heldReads = []
            for read in reads { group.step(read.node, .read(read.number, read.reads.map { _ in [] })) }
            group.settle()
            #expect(group.heldReads.isEmpty)
            #expect(group.nodes[0].lead.activity(of: path("/hosted/a"))?.obstacle != nil)
            group.pass(LeadLimits().placementPause)
        }
        group.holdsReads = false
        group.answerReads()
        group.settle()
        #expect(group.hosted.count == 1)
        #expect(group.nodes[0].lead.activity(of: path("/hosted/a"))?.obstacle == nil)
    }

    @Test("nothing stays of an actor whose definition is deleted while it runs", arguments: [true, false])
    func deletedKind(isEphemeral: Bool) throws {
        let kinds = TestKinds()
        let group = LeadGroup.ready(kinds: kinds)
        group.submit(group.letter(1, to: "/hosted/a"), delivery: isEphemeral ? .ephemeral : .durable)
        group.settle()
        group.submit(group.letter(2, to: "/hosted/a"), delivery: .ephemeral)
        group.settle()
        kinds.changes.delete("hosted")
        group.request(.kindsChanged)
        group.finish(try #require(group.hosted.first))
        group.settle()
        #expect(group.reply(to: 1) != nil)
        #expect(group.error(to: 2)?.code == .notFound)
        group.pass(LeadLimits().idleAfter + .seconds(1))
        #expect(group.released.count == 1)
        #expect(group.nodes[0].lead.activity(of: path("/hosted/a")) == nil)
    }

    @Test("nor of one whose message waits to be tried again")
    func deletedKindOfWaitingMessage() throws {
        let busy = FailureType("busy")
        let backoff = Backoff(.constant, first: .seconds(1), max: .seconds(1))
        var kinds = TestKinds()
        kinds.retry = RetryPolicy([RetryPolicy.Rule([busy], attemptsMax: 3, backoff: backoff)])
        let group = LeadGroup.ready(kinds: kinds)
        group.submit(group.letter(1, to: "/hosted/a"))
        group.settle()
        group.finish(try #require(group.hosted.first), .failed(busy, MeshError(.handlerFailed, "it is busy")))
        group.settle()
        kinds.changes.delete("hosted")
        group.request(.kindsChanged)
        group.settle()
        #expect(group.released.isEmpty)
        group.pass(LeadLimits().idleAfter + .seconds(1))
        #expect(group.released.count == 1)
        #expect(group.nodes[0].replica.state.actor(path("/hosted/a"))?.isBusy == true)
    }

    @Test("log time is to go on by itself only when no entry is under way")
    func tick() {
        let group = Self.ready { $0.tickInterval = .seconds(5) }
        group.request(.openSession(Requester(node: nil, number: 1)))
        group.settle()
        group.send(2, to: "/hosted/a")
        group.flush()
        group.now = group.now + .seconds(20)
        group.step(0, .wake)
        #expect(group.nodes[0].lead.nextWake > group.now)
        group.settle()
        while let run = group.hosted.first {
            group.finish(run)
            group.settle()
        }
        let before = group.commands.count
        group.pass(.seconds(6))
        #expect(group.commands.dropFirst(before).contains { $0.isEmpty })
    }

    @Test("what the log refuses is not proposed again at once, whoever wants it")
    func refused() {
        let group = LeadGroup.ready()
        func open(_ number: UInt64) { group.request(.openSession(Requester(node: nil, number: number))) }
        group.refusesProposals = true
        for number in 1...9 as ClosedRange<UInt64> {
            open(number)
            group.flush()
        }
        let refused = group.answers.count { if case .refused = $0.1 { true } else { false } }
        #expect(refused == 1, "the others wait")
        #expect(group.nodes[0].lead.nextWake > group.now)
        group.refusesProposals = false
        group.pass(.milliseconds(60))
        let opened = group.answers.count { if case .session = $0.1 { true } else { false } }
        #expect(opened == 8)
    }

    @Test("a drain past its deadline waits for what is under way to the log without being woken for it")
    func drainDeadline() throws {
        let group = LeadGroup.ready()
        group.count()
        group.call(1, to: "/hosted/a")
        group.settle()
        group.request(.drain(by: group.now + .seconds(1)))
        group.finish(try #require(group.hosted.first))
        group.flush()
        group.now = group.now + .seconds(2)
        group.step(0, .wake)
        #expect(group.drained == 0 && group.nodes[0].lead.nextWake > group.now)
        group.commit()
        #expect(group.drained == 1)
    }
}
