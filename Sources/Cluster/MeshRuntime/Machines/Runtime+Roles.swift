public import MeshCore
internal import MeshMembership
public import MeshPlacement
internal import Synchronization

// Members without replicas, as every node knows them.
extension Runtime {
    /// Nil for a member that declines replicas, until the meta group's decision is known here.
    public func role(of node: NodeID) -> ReplicaRole? {
        self.partitions.declining.withLock { $0[node].map(\.role) ?? .holder }
    }

    public func takesOnlyAskedWork(_ node: NodeID) -> Bool { self.role(of: node) != .holder }

    /// The members that are alive or suspect and may have replicas. Only these are asked about partitions.
    var possibleHolders: [NodeID] { self.directory.placeable.filter { self.role(of: $0) != .withoutReplicas } }

    /// Why `--no-replicas` has not taken effect on running members.
    public var roleWarnings: [NodeID: Warning] {
        let declining = self.partitions.declining.withLock { $0 }.filter(\.value.isAlive)
        guard !declining.isEmpty, self.partitions.meta.isFounded else { return [:] }
        let wanted = self.partitions.meta.replicasWanted
        return declining.compactMapValues { member in
            guard member.role == .holder || member.role == .handingOver else { return nil }
            let remaining = self.holders(besides: member.id)
            guard remaining < wanted else {
                return Warning(
                    "\(member.name) is handing over its replicas, and votes until then",
                    fix: "keep it running until this warning ends")
            }
            return Warning(
                "--no-replicas on \(member.name) is refused, so it keeps its replicas: too few members would remain "
                    + "to hold them (\(remaining) running, \(wanted) needed)",
                fix: "start more members without the flag, or lower the number with 'meshnode settings --replicas'")
        }
    }

    private func holders(besides node: NodeID) -> Int {
        let meta = self.partitions.meta.metaState
        return self.liveMembers.count {
            $0 != node && self.role(of: $0) == .holder && meta?.member($0)?.isDraining != true
        }
    }
}
