import MeshCore
import MeshMailboxes
import Testing

@Suite("A partition's leader, deadlines and idempotency keys")
struct LeadDeadlineTests {
    @Test("the key of a message that expired in the mailbox without a turn is free, wherever its body was")
    func expiredKey() throws {
        let group = LeadGroup.ready()
        group.call(1, to: "/hosted/a")
        group.settle()
        group.submit(
            group.letter(
                2, to: "/hosted/a", asks: false, key: 7, deadline: group.wall + 2_000, notBefore: group.wall + 1_000))
        group.pass(.seconds(3))
        #expect(group.record(of: "/hosted/a")?.count == 2)
        group.finish(try #require(group.hosted.first))
        group.settle()
        #expect(group.record(of: "/hosted/a")?.count == 0)
        group.submit(group.letter(3, to: "/hosted/a", asks: false, key: 7))
        group.settle()
        #expect(group.answers(to: 3) == [.accepted(id(3))])
    }

    @Test("the key of a message that expired after its turn was broken off is not free: it may have done something")
    func brokenOffKey() throws {
        let group = LeadGroup.ready()
        group.call(1, to: "/hosted/a")
        group.settle()
        group.finish(try #require(group.hosted.first))
        group.settle()
        group.submit(
            group.letter(2, to: "/hosted/a", asks: false, key: 7, deadline: group.wall + 1_000, body: [1]))
        group.settle()
        let run = try #require(group.hosted.first)
        group.wall += 2_000
        group.request(.disowned(run.order.activation))
        group.settle()
        #expect(group.record(of: "/hosted/a")?.count == 0)
        group.submit(group.letter(3, to: "/hosted/a", asks: false, key: 7, body: [1]))
        group.settle()
        #expect(group.answers(to: 3) == [.accepted(id(2))])
        // A caller is not invited to try again.
        group.submit(group.letter(4, to: "/hosted/a", key: 7, body: [1]))
        group.settle()
        #expect(group.error(to: 4)?.code == .conflict && group.error(to: 4)?.accepted == .yes)
    }

    @Test("a repetition does not expire with the first try: it is sent back, and runs when it comes again")
    func repetitionOutlivesFirst() throws {
        let group = LeadGroup.ready()
        group.call(1, to: "/hosted/a")
        group.settle()
        group.submit(group.letter(2, to: "/hosted/a", key: 7, deadline: group.wall + 1_000, body: [9]))
        let repetition = group.letter(3, to: "/hosted/a", key: 7, deadline: group.wall + 9_000, body: [9])
        group.submit(repetition)
        group.pass(.seconds(2))
        group.finish(try #require(group.hosted.first))
        group.settle()
        #expect(group.error(to: 2)?.code == .deadlineExceeded)
        let error = try #require(group.error(to: 3))
        #expect(error.code == .unavailable && error.accepted == .no && error.retryAfter != nil)
        group.submit(repetition, requester: 4, isRetry: true)
        group.settle()
        group.finish(try #require(group.hosted.first))
        group.settle()
        #expect(group.reply(to: 4) == [9] && group.ran == [1, 3])
    }

    @Test(
        "a call that is brought again while a leader with a fast clock expires it hears its reply, not that it expired")
    func broughtAgain() {
        let group = LeadGroup.ready(replicas: 2)
        group.count()
        group.submit(group.letter(1, to: "/inline/a", key: 7, deadline: group.wall + 4_000), isRetry: true)
        group.flush()
        group.clockError = 3_600_000
        group.elect(1)
        group.flush()
        // Between nodes a deadline is what is left of it.
        let again = group.letter(1, to: "/inline/a", key: 7, deadline: group.wall + 3_603_000)
        group.submit(again, requester: 2, isRetry: true)
        group.settle()
        #expect(group.nodes[1].lead.tally.expired == 1 && group.ran == [1])
        #expect(group.error(to: 2) == nil && group.reply(to: 2) == [1])
    }

    @Test("what an earlier leader may have tried keeps its key, also if the next one learns the definition late")
    func lateDefinition() throws {
        let group = LeadGroup.ready(replicas: 2)
        group.call(1, to: "/hosted/a")
        group.settle()
        group.finish(try #require(group.hosted.first))
        group.submit(group.letter(2, to: "/hosted/a", key: 7, deadline: group.wall + 1_000, body: [9]))
        group.settle()
        #expect(group.ran == [1, 2])
        group.kinds.changes.delete("hosted")
        group.elect(1)
        group.pass(.seconds(2))
        group.kinds.changes.restore("hosted")
        group.request(.kindsChanged)
        group.settle()
        group.submit(group.letter(3, to: "/hosted/a", key: 7, body: [9]))
        group.settle()
        #expect(group.error(to: 3)?.code == .conflict && group.ran == [1, 2])
    }

    @Test("what an earlier leader may have tried keeps its key, however many have expired before it")
    func behindGaps() throws {
        let group = LeadGroup.ready(replicas: 2)
        group.call(1, to: "/hosted/a")
        for number in UInt64(100)..<180 {
            group.submit(group.letter(number, to: "/hosted/a", deadline: group.wall + 10))
        }
        group.pass(.seconds(1))
        group.submit(group.letter(2, to: "/hosted/a", key: 7, deadline: group.wall + 1_000, body: [9]))
        group.pass(.milliseconds(10))
        group.finish(try #require(group.hosted.first))
        #expect(group.ran == [1, 2])
        group.wall += 2_000
        group.elect(1)
        group.settle()
        group.finish(try #require(group.hosted.first))
        group.settle()
        group.submit(group.letter(3, to: "/hosted/a", key: 7, body: [9]))
        group.settle()
        #expect(group.error(to: 3)?.code == .conflict)
    }

    @Test("a grant is no try: the key of a message that expires while its actor is activated is free")
    func onlyGranted() {
        let group = LeadGroup.ready()
        group.submit(group.letter(1, to: "/hosted/a", key: 7, deadline: group.wall + 1_000, body: [9]))
        group.flush()
        group.commit()
        group.flush()
        group.wall += 2_000
        group.settle()
        #expect(group.ran.isEmpty && group.error(to: 1)?.code == .deadlineExceeded)
        group.submit(group.letter(2, to: "/hosted/a", key: 7, body: [9]))
        group.settle()
        #expect(group.ran == [2])
    }

    @Test("the key of an inline actor's message is free even after a try: that has done nothing")
    func inlineKey() {
        let group = LeadGroup.ready()
        group.handler = { _, _ in .failed(.crashed, MeshError(.handlerFailed, "it died")) }
        group.submit(group.letter(1, to: "/inline/a", key: 7, deadline: group.wall + 1, body: [9]))
        group.settle()
        group.count()
        group.pass(.seconds(5))
        #expect(group.error(to: 1)?.code == .deadlineExceeded)
        group.submit(group.letter(2, to: "/inline/a", key: 7, body: [9]))
        group.pass(.seconds(5))
        #expect(group.reply(to: 2) == [1])
    }

    @Test(
        "a repetition that was admitted and does not reach the log is answered as the first", arguments: [true, false])
    func repetitionMissesLog(expires: Bool) {
        let group = LeadGroup.ready()
        group.submit(group.letter(1, to: "/hosted/a", asks: false, key: 7, body: [9]))
        group.settle()
        group.submit(group.letter(2, to: "/hosted/a", asks: false, key: 7, deadline: group.wall + 1, body: [9]))
        group.submit(group.letter(3, to: "/hosted/a", asks: false, key: 8, deadline: group.wall + 1))
        if expires { group.wall += 2 } else { group.refusesProposals = true }
        group.send(4, to: "/hosted/a")
        group.settle()
        #expect(group.answers(to: 2) == [.accepted(id(1))])
        #expect(group.error(to: 3)?.accepted == .no)
    }
}
