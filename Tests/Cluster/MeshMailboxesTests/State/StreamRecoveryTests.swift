import MeshCore
import MeshMailboxes
import MeshRaft
import Testing

@Suite("Streams after a forced recovery")
struct StreamRecoveryTests {
    private let afterLoss = GroupIncarnation(counter: GroupIncarnation.counter(after: 1, withLoss: true), id: 5)

    @Test("new messages arrive whichever end of a stream has lost entries") func streams() throws {
        let elsewhere = Partition(index: 3)
        func deliver(_ first: UInt64, stream: UInt32) -> PartitionCommand {
            .deliver(Delivery(source: elsewhere, stream: stream, first: first, letters: [letter(first)]))
        }
        var partition = TestPartition()
        _ = try partition.apply(.grant(path("/a"), grant(expects: nil)))
        let token = partition.token
        func send(_ number: UInt32) throws -> UInt32? {
            let out = [OutgoingLetter(to: elsewhere, letter(UInt64(number), to: "/b"))]
            _ = try partition.apply(.turn(turn(.token(token), .init(number), base: .init(number - 1), outbox: out)))
            return partition.replica.state.outbox(to: elsewhere)?.stream
        }
        #expect(try send(1) == 1)
        #expect(try partition.apply(deliver(1, stream: 1)) == .delivery(.accepted(expects: 2, fresh: 1)))

        partition.log.incarnation.counter = GroupIncarnation.counter(after: 1, withLoss: false)
        #expect(try send(2) == 1)
        #expect(try partition.apply(deliver(5, stream: 1)) == .delivery(.gap(expects: 2)))

        partition.log.incarnation = self.afterLoss
        #expect(try send(3) == self.afterLoss.counter)
        #expect(try partition.apply(deliver(5, stream: 1)) == .delivery(.accepted(expects: 6, fresh: 1)))
        let renumbered = deliver(3, stream: self.afterLoss.counter)
        #expect(try partition.apply(renumbered) == .delivery(.accepted(expects: 4, fresh: 1)))
        #expect(try partition.apply(renumbered) == .delivery(.accepted(expects: 4, fresh: 0)))
    }
}
