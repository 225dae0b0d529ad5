import MeshCore
import MeshMailboxes
import MeshRaft
import Testing

@Suite("Long replies under idempotency keys") struct LeadReplyTests {
    private static let reply = [UInt8](repeating: 7, count: 6_000)

    /// Returns a group in which the call with the key 7 has ended, under a leader that has since restarted.
    private func answered(
        at actor: String, by result: TurnResult = TurnResult(reply: Self.reply), kinds: TestKinds = TestKinds()
    ) -> LeadGroup {
        let group = LeadGroup.ready(kinds: kinds)
        group.handler = { _, _ in .finished(result) }
        group.submit(group.letter(1, to: actor, key: 7, body: [1]))
        group.settle()
        if let run = group.hosted.first { group.finish(run) }
        group.settle()
        #expect(group.reply(to: 1) == result.reply)
        group.crash(0)
        group.restart(0)
        group.elect(0)
        group.submit(group.letter(2, to: actor, key: 7, body: [1]))
        group.settle()
        return group
    }

    @Test("a repeated call gets the whole reply", arguments: ["/inline/a", "/hosted/a"]) func whole(at actor: String) {
        #expect(self.answered(at: actor).reply(to: 2) == Self.reply)
    }

    @Test("a node that takes no new messages answers a repeated call too") func refusing() {
        let group = self.answered(at: "/hosted/a")
        let request = MessageRequest(
            requester: Requester(node: nil, number: 3), letter: group.letter(3, to: "/hosted/a", key: 7, body: [1]))
        group.request(.refused(request, MeshError(.overloaded, "the disk is full")))
        #expect(group.reply(to: 3) == Self.reply)
    }

    @Test("a turn whose reply would not fit into its entry still commits") func tooLarge() {
        let most = [UInt8](repeating: 7, count: 1 << 20)
        let result = TurnResult(reply: most, changes: [StateChange(key: [1], value: most)], keys: 1)
        let group = self.answered(at: "/hosted/a", by: result)
        #expect(group.error(to: 2)?.code == .tooLarge && group.error(to: 2)?.accepted == .yes)
        #expect(group.log.allSatisfy { $0.payload.count <= LogEntry.proposalBytesMax })
    }

    @Test("the log gets no long reply from the node's own actors") func notKept() {
        let group = self.answered(at: "/system/a")
        #expect(group.error(to: 2)?.code == .tooLarge)
        #expect(group.log.allSatisfy { $0.payload.count < Self.reply.count })
    }
}
