import MeshCore
import MeshRuntime
import Testing

struct LeaderlessPartitionsTests {
    private let partition = Partition(index: 7)

    private func second(_ count: Int) -> Instant { Instant(nanoseconds: 0) + .seconds(count) }

    @Test("an election is no outage, however long the node has been running")
    func election() {
        var partitions = LeaderlessPartitions(startedAt: self.second(0))
        partitions.note(self.partition, hasLeader: true, at: self.second(1))
        #expect(!partitions.isOutage(self.partition, at: self.second(100)))
        partitions.note(self.partition, hasLeader: false, at: self.second(100))
        #expect(!partitions.isOutage(self.partition, at: self.second(109)))
    }

    @Test("failed elections add up to an outage, which a leader ends")
    func outage() {
        var partitions = LeaderlessPartitions(startedAt: self.second(0))
        for time in [20, 25, 30] { partitions.note(self.partition, hasLeader: false, at: self.second(time)) }
        #expect(partitions.isOutage(self.partition, at: self.second(31)))
        partitions.note(self.partition, hasLeader: true, at: self.second(32))
        partitions.note(self.partition, hasLeader: false, at: self.second(33))
        #expect(!partitions.isOutage(self.partition, at: self.second(34)))
    }

    @Test("a partition that never had a leader counts from the start of the node")
    func start() {
        let partitions = LeaderlessPartitions(startedAt: self.second(50))
        #expect(!partitions.isOutage(self.partition, at: self.second(59)))
        #expect(partitions.isOutage(self.partition, at: self.second(61)))
    }
}
