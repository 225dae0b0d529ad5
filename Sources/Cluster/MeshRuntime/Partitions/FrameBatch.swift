internal import MeshCore

/// Gathers the frames of one step by peer, so that they share the transport's locks and one write to the socket.
struct FrameBatch {
    /// A peer's queue takes a batch whole, and must not exceed its limit by much.
    private static let bytesMax = 64 << 10

    private let network: any PeerNetwork
    private var lists: [(node: NodeID, frames: [PeerFrame])] = []
    private var bytes = 0
    /// The correlations of the frames that were not queued.
    private(set) var unsent: [UInt64] = []

    init(over network: any PeerNetwork) { self.network = network }

    mutating func add(_ frame: PeerFrame, to node: NodeID) {
        if self.bytes + frame.body.count > Self.bytesMax { self.send() }
        self.bytes += frame.body.count
        if let place = self.lists.firstIndex(where: { $0.node == node }) {
            self.lists[place].frames.append(frame)
        } else {
            self.lists.append((node, [frame]))
        }
    }

    /// Call it at the end of the step, and before any frame that is sent in another way.
    mutating func send() {
        for (node, frames) in exchange(&self.lists, with: []) where self.network.send(frames, to: node) != .queued {
            self.unsent += frames.map(\.correlation)
        }
        self.bytes = 0
    }
}
