internal import Synchronization

/// The nodes of a client. Requests go to one of them until it fails, and then to the next.
package final class Failover: Sendable {
    /// A failure after which another try may succeed. The later cases matter more to the user.
    package enum Setback: Comparable {
        /// No connection came about.
        case unreachable
        /// The node cannot serve the request now.
        case unavailable
        /// The request may have had its effect.
        case lost
    }

    /// Puts an error into the client's own words. The setback is nil if another try would fail in the same way.
    package typealias Classify = @Sendable (any Error, NodeAPI) -> (error: any Error, setback: Setback?)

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
        var index = self.index.load(ordering: .relaxed)
        var failures: [(error: any Error, setback: Setback)] = []
        while true {
            let node = self.nodes[index]
            do {
                let value = try await request(node)
                if !failures.isEmpty { self.index.store(index, ordering: .relaxed) }
                return value
            } catch let cause {
                let (error, setback) = self.classify(cause, node)
                guard let setback else { throw error }
                guard isRepeatable || setback == .unreachable else {
                    self.index.store((index + 1) % self.nodes.count, ordering: .relaxed)
                    throw error
                }
                failures.append((error, setback))
                let isWorthWaiting = waitsForNodes || failures.contains { $0.setback != .unreachable }
                guard failures.count < self.nodes.count || (isWorthWaiting && .now < deadline) else {
                    // A node that is down must not hide what another one has said.
                    let lastRound = failures.suffix(self.nodes.count).reversed()
                    throw lastRound.max { $0.setback < $1.setback }?.error ?? error
                }
            }
            index = (index + 1) % self.nodes.count
            try await Task.sleep(for: Self.pause(failures: failures.count, nodes: self.nodes.count))
        }
    }

    /// The pause before another connection, after so many failures in a row among so many nodes.
    package static func pause(failures: Int, nodes: Int) -> Duration {
        guard failures > 0, failures.isMultiple(of: nodes) else { return .zero }
        let doublings = min(failures / nodes, Self.doublingsMax)
        return min(Self.pauseMax, Self.pauseMin * (1 << doublings)) * Double.random(in: 0.75...1)
    }

    /// Moves on to the node after this one, unless another request has moved on already.
    func leave(_ node: NodeAPI) {
        guard let position = self.nodes.firstIndex(where: { $0 === node }) else { return }
        let next = (position + 1) % self.nodes.count
        _ = self.index.compareExchange(expected: position, desired: next, ordering: .relaxed)
    }
}
