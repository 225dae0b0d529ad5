internal import MeshCore

/// A replica whose data cannot be read, whether that was found at the start or later. It stays stopped, and keeps what it has.
struct ReplicaDamage: Sendable {
    var group: GroupID
    var error: StorageError

    static let mend =
        "if their other replicas are running: run 'meshnode leave --data' with this node's directory, move "
        + "the directory away, and start with --join and the token; otherwise restore a copy of the directory"

    var name: String { FirstGroups.partition(of: self.group).map { "\($0)" } ?? "the meta group" }
}

extension [ReplicaDamage] {
    var warning: Warning? {
        guard let first = self.first else { return nil }
        let text =
            self.count == 1
            ? "the replica of \(first.name) here is damaged and stopped"
            : "the replicas of \(first.name) and \(self.count - 1) more here are damaged and stopped"
        return Warning("\(text) (\(first.error))", mend: ReplicaDamage.mend, isGrave: true)
    }
}

extension Shard {
    /// In no order.
    var damages: [ReplicaDamage] {
        self.absent.compactMap { group, absent in
            guard case .damaged(let error) = absent else { return nil }
            return ReplicaDamage(group: group, error: error)
        }
    }
}
