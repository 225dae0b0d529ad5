internal import MeshCore

/// The two ends of an open stream, as this node's socket sees them.
struct StreamPath: Sendable {
    var peer: NodeID
    var local: Endpoint
    var remote: Endpoint
    /// The peer has dialled, so `local` is an address that it reaches.
    var isAccepted: Bool

    init?(_ connection: StreamConnection) {
        guard let id = connection.peer?.id, let (local, remote) = connection.ends else { return nil }
        self.peer = id
        self.local = local
        self.remote = remote
        self.isAccepted = !connection.isInitiator
    }
}

extension Streams {
    /// Ordered by the peer's id.
    var paths: [StreamPath] { self.open.values.compactMap(StreamPath.init).sorted { $0.peer < $1.peer } }

    func path(to node: NodeID) -> StreamPath? { self.open[node].flatMap(StreamPath.init) }

    /// Breaks the streams whose local address is gone. The system would keep them until their writes time out.
    func closeStranded() {
        for path in self.paths where !path.local.isLoopback && !LocalAddresses.isAssigned(path.local) {
            self.open[path.peer]?.close(.broken)
        }
    }
}
