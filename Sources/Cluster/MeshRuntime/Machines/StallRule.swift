/// Decides what a node does while its storage has work and completes none of it.
///
/// It counts looks and reads no clock, so a process that was paused does not blame its disk.
package struct StallRule: Sendable {
    package enum State: Sendable {
        case working
        /// The node tells the other members, and goes on.
        case stalled
        /// The node is silent, so that the other members take over as after a crash.
        case away
    }

    /// The members with replicas that are alive or suspect, as gossip shows them.
    package struct Servers: Sendable {
        package var working: Int
        /// This node counts too, if it has replicas.
        package var stalled: Int

        package init(working: Int, stalled: Int) {
            self.working = working
            self.stalled = stalled
        }
    }

    package static let interval = Duration.seconds(1)
    /// The time between the two lets all members learn of a stall that they share.
    private static let looks = (stalled: 10, away: 20)

    package private(set) var state = State.working
    private var completed = 0
    private var idleLooks = 0

    package init() {}

    /// Call it once in each `interval`.
    ///
    /// - Parameters:
    ///   - completed: changes whenever the storage has completed something.
    ///   - servers: nil if the node's gossip does not answer. The other members then hold it for dead anyway.
    package mutating func look(hasWork: Bool, completed: Int, servers: Servers?) {
        self.idleLooks = hasWork && completed == self.completed ? self.idleLooks + 1 : 0
        self.completed = completed
        if self.idleLooks < Self.looks.stalled {
            self.state = .working
        } else if self.state != .away {
            // If most disks hang, nobody could take over, and leaving would only interrupt the runs.
            let canBeReplaced = servers.map { $0.working > $0.stalled } ?? true
            self.state = self.idleLooks >= Self.looks.away && canBeReplaced ? .away : .stalled
        }
    }
}
