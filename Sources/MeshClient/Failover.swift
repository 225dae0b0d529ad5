internal import Synchronization

/// The nodes of a client. Requests go to one of them until it fails, and then to the next.
package final class Failover: Sendable {
    /// Puts an error into the client's own words, and says whether another node or a later try may succeed.
    package typealias Classify = @Sendable (any Error, NodeAPI) -> (error: any Error, isTransient: Bool)

    private static let pauseMin = Duration.milliseconds(50)
    private static let pauseMax = Duration.seconds(2)
    private static let doublingsMax = 6

    package let nodes: [NodeAPI]
    let classify: Classify
    private let index = Atomic(0)

    package init(_ nodes: [NodeAPI], classify: @escaping Classify) {
        self.nodes = nodes
        self.classify = classify
    }

    /// The node that gets the next request.
    package var current: NodeAPI { self.nodes[self.index.load(ordering: .relaxed)] }

    /// Tries each node once, however long that takes, and then goes round until `retryTime` has passed.
    ///
    /// - Parameters:
    ///   - retryTime: how long the mesh may be unavailable, such as during an election.
    ///   - isRepeatable: if false, the request goes to another node only if it was not sent.
    ///   - waitsForNodes: if false, the request fails after the first round if no node could be reached.
    ///   - request: sends the request to one node.
    package func ask<Value>(
        retryTime: Duration = .zero, isRepeatable: Bool = true, waitsForNodes: Bool = false,
        _ request: (NodeAPI) async throws -> Value
    ) async throws -> Value {
        let deadline = ContinuousClock.now + retryTime
        var node = self.current
        var failures = 0
        var isWorthWaiting = waitsForNodes
        while true {
            do { return try await request(node) } catch let cause {
                let (error, isTransient) = self.classify(cause, node)
                guard isTransient else { throw error }
                node = self.leave(node)
                failures += 1
                let wasSent = if case NodeFailure.unreachable = cause { false } else { true }
                if wasSent { isWorthWaiting = true }
                guard isRepeatable || !wasSent else { throw error }
                guard failures < self.nodes.count || (isWorthWaiting && .now < deadline) else { throw error }
                try await Task.sleep(for: Self.pause(failures: failures, nodes: self.nodes.count))
            }
        }
    }

    /// The pause before another connection, after so many failures in a row among so many nodes.
    package static func pause(failures: Int, nodes: Int) -> Duration {
        guard failures > 0, failures.isMultiple(of: nodes) else { return .zero }
        let doublings = min(failures / nodes, Self.doublingsMax)
        return min(Self.pauseMax, Self.pauseMin * (1 << doublings)) * Double.random(in: 0.75...1)
    }

    /// Returns the node after this one. It becomes the current node, unless another request has moved on already.
    @discardableResult
    func leave(_ node: NodeAPI) -> NodeAPI {
        let position = self.nodes.firstIndex { $0 === node } ?? 0
        let next = (position + 1) % self.nodes.count
        _ = self.index.compareExchange(expected: position, desired: next, ordering: .relaxed)
        return self.nodes[next]
    }
}
