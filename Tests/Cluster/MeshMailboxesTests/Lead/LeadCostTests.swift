import MeshCore
import MeshMailboxes
import MeshRaft
import Testing

@Suite("The reads and entries that a leader needs for inline actors")
struct LeadCostTests {
    @Test("a new actor costs one lookup by key, and one that has state finds it")
    func firstTurn() {
        let group = LeadGroup.ready()
        group.count()
        group.holdsReads = true
        group.call(1, to: "/inline/a")
        #expect(group.heldReads.map(\.reads) == [[.key(PartitionKeys.actor(path("/inline/a"), isBusy: false))]])
        group.answerReads()
        #expect(group.ran == [1])
        group.holdsReads = false
        group.answerReads()
        group.pass(.seconds(400))
        group.elect(0)
        group.call(2, to: "/inline/a")
        group.settle()
        #expect(group.reply(to: 2) == [2])
    }

    @Test("a message to a new actor of the same partition needs no read, and one entry")
    func localMessage() {
        let group = LeadGroup.ready()
        group.handler = { order, _ in
            let letter = Letter(path("/inline/b"), Envelope(Message(id: id(2), body: [2])))
            return .finished(TurnResult(letters: order.path == letter.path ? [] : [letter]))
        }
        group.call(1, to: "/inline/a")
        group.flush()
        let entries = group.commands.count
        group.holdsReads = true
        group.commit()
        #expect(group.ran == [1, 2])
        group.settle()
        #expect(group.commands.count == entries + 1)
        #expect(group.record(of: "/inline/b")?.isBusy != true)
    }

    @Test("a deferrable turn shares the next entry, and gets its own if none comes", arguments: [true, false])
    func deferredTurn(isFollowed: Bool) {
        let group = LeadGroup.ready()
        group.handler = { order, _ in
            var result = TurnResult(reply: [1], changes: [StateChange(key: [0], value: [1])], keys: 1)
            result.isDeferrable = order.envelope.message.body == [1]
            return .finished(result)
        }
        let entries = group.commands.count
        group.call(1, to: "/inline/a")
        group.settle()
        #expect(group.ran == [1])
        #expect(group.commands.count == entries)
        if isFollowed { group.call(2, to: "/inline/a") } else { group.pass(group.limits.gatheringMax) }
        group.settle()
        #expect(group.commands.count == entries + 1)
        #expect(group.reply(to: 1) == [1])
    }

    @Test("actors that become idle within seconds of each other are released in one entry")
    func releasesShareAnEntry() {
        let group = LeadGroup.ready()
        group.count()
        for number in 1...6 as ClosedRange<UInt64> {
            group.call(number, to: "/inline/\(number)")
            group.settle()
            group.pass(.seconds(number == 5 ? 60 : 1))
        }
        group.pass(.seconds(400))
        let releases = group.commands.map { $0.count { if case .release = $0 { true } else { false } } }
        #expect(releases.filter { $0 > 0 } == [5, 1])
    }
}
