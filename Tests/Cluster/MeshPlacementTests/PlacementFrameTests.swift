import MeshCore
import MeshPlacement
import MeshRaft
import Testing

@Suite("Frames about placement") struct PlacementFrameTests {
    private static let node = NodeID(high: 3, low: 4)

    @Test("of reports and orders come out as they went in") func placement() throws {
        let leader = ReplicaID(node: Self.node, addedAt: 3)
        let learner = ReplicaID(node: NodeID(high: 5, low: 5), addedAt: 8)
        let report = GroupReport(
            partition: Partition(index: 3), leader: leader,
            replicas: ReplicaSet(voters: [leader], learners: [learner]), caughtUp: [learner], byteCount: 77)
        let order = PlacementOrder(partition: Partition(index: 3), voters: [Self.node], heir: learner)
        let plain = PlacementOrder(partition: Partition(index: 4), voters: [Self.node])
        let frames: [PlacementFrame] = [
            .report([report]), .report([]), .orders([order, plain], replicas: 5), .elsewhere(nil),
            .elsewhere(Self.node),
            .mayFound, .foundingAnswer(.promised), .foundingAnswer(.promisedTo(Self.node)), .foundingAnswer(.founded),
            .stopping(boot: 7),
        ]
        for frame in frames {
            let bytes = frame.encoded()
            #expect(try PlacementFrame(decoding: bytes) == frame)
            for count in 0..<bytes.count {
                #expect(throws: WireError.self) { try PlacementFrame(decoding: Array(bytes.prefix(count))) }
            }
        }
    }
}
