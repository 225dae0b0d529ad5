internal import MeshCore
internal import MeshRaft

/// A replica that was stopped, at the start or later. It keeps its files until a leader has removed it from the group.
struct ReplicaDamage: Sendable {
    var group: GroupID
    var error: StorageError
    /// Its data are readable, and hold commits that the group's leader lacks.
    var isDiverged = false

    var name: String { FirstGroups.partition(of: self.group).map { "\($0)" } ?? "the meta group" }
}

extension [ReplicaDamage] {
    var warnings: [Warning] {
        [
            self.filter(\.isDiverged).warning(
                "stopped to keep acknowledged writes that the mesh has lost, probably because a node was restored from "
                    + "an old copy of its disk",
                fix: "stop this node and keep a copy of its data directory, then rejoin with an empty one"),
            self.filter { !$0.isDiverged }.warning(
                "damaged and stopped",
                fix:
                    "the node rebuilds them while their other replicas have a quorum; without one, run 'meshnode recover'"
            ),
        ].compactMap(\.self)
    }

    private func warning(_ condition: String, fix: String) -> Warning? {
        guard let first = self.first else { return nil }
        let subject =
            self.count == 1
            ? "the replica of \(first.name) here is"
            : "the replicas of \(first.name) and \(self.count - 1) more here are"
        return Warning("\(subject) \(condition) (\(first.error))", fix: fix, isGrave: true)
    }
}

extension Shard {
    /// In no order.
    var damages: [ReplicaDamage] {
        self.absent.compactMap { group, absent in
            guard case .damaged(let error) = absent else { return nil }
            return ReplicaDamage(group: group, error: error, isDiverged: self.diverged.contains(group))
        }
    }
}
