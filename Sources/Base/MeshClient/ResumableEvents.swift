package import MeshSupport

/// Server-sent events that continue at another node when the connection breaks.
package struct ResumableEvents {
    private static let reconnectPause = Duration.milliseconds(100)

    private let path: String
    private let failover: Failover
    private let retryTime: Duration
    private let outageMax: Duration
    /// The id to resume after, or an empty text.
    private var position: String
    /// The position at which the latest connection began.
    private var firstPosition = ""
    /// The node of the latest connection.
    package private(set) var node: NodeAPI?
    private var events: NodeEvents?

    /// `retryTime` limits the tries for the first connection, and `outageMax` those for each later one.
    package init(
        _ path: String, after position: String, from failover: Failover, retryTime: Duration, outageMax: Duration
    ) {
        self.path = path
        self.position = position
        self.failover = failover
        self.retryTime = retryTime
        self.outageMax = outageMax
    }

    package var hasConnected: Bool { self.node != nil }
    /// Whether the latest connection has moved the position.
    package var hasAdvanced: Bool { self.position != self.firstPosition }

    /// The next events, which may be none. Nil if the node has ended the stream; a further call connects again.
    package mutating func next() async throws -> [EventParser.Event]? {
        guard var events = self.events.take(), let node = self.node else {
            try await self.connect()
            return []
        }
        do {
            guard let received = try await events.next() else { return nil }
            self.events = events
            if !events.position.isEmpty { self.position = events.position }
            return received
        } catch let cause {
            let (error, setback) = self.failover.classify(cause, node)
            guard setback != nil else { throw error }
            self.leaveNode()
            return []
        }
    }

    /// Makes the next connection go to another node.
    package func leaveNode() {
        if let node = self.node { self.failover.leave(node) }
    }

    /// Reads the end of the stream after its last event, since only a connection that has seen the end is reused.
    package mutating func close() async {
        var events = self.events.take()
        _ = try? await events?.next()
    }

    private mutating func connect() async throws {
        if self.hasConnected { try await Task.sleep(for: Self.reconnectPause) }
        let retryTime = self.hasConnected ? self.outageMax : self.retryTime
        let (node, events) = try await self.failover.ask(retryTime: retryTime, waitsForNodes: self.hasConnected) {
            [path, position] node in
            let events = try await node.events(path, after: position)
            return (node, events)
        }
        self.node = node
        self.events = events
        self.firstPosition = self.position
    }
}
