public import MeshCore
public import MeshMailboxes
public import MeshRaft

/// Which part of a node a frame between a leader and a host is for, and what it means there.
public enum HostingInput: Sendable {
    case residence(Residences.Input, ActorPath)
    case placer(ActivationPlacer.Input)
    case lead(PartitionRequest)

    public init(_ frame: HostFrame, of group: GroupID, from node: NodeID, kinds: some ActorKinds) {
        switch frame {
        case .place(let query):
            let kind = try? kinds.kind(of: query.path)
            self = .residence(
                .place(
                    query, revision: kind?.revision, isMobile: kind?.isMobile == true, pool: kind?.pool,
                    idleAfter: kind?.idleAfter, from: node), query.path)
        case .state(let id, let path, let entries): self = .residence(.state(id, entries), path)
        case .run(let order, let keys): self = .residence(.run(order, keys: keys, from: node), order.path)
        case .check(let id, let path, let order): self = .residence(.check(id, order: order, from: node), path)
        case .release(let id, let path): self = .residence(.release(id), path)
        case .page(let id, let path, let page): self = .residence(.page(id, page), path)
        case .read(let id, let order, let read): self = .lead(.read(id, order: order, read))
        case .starting(let id, let path): self = .placer(.starting(id, .init(group: group, path: path), from: node))
        case .placed(let id, let path, let placed):
            self = .placer(.placed(id, placed, .init(group: group, path: path), from: node))
        case .vacancy(let id, let path): self = .lead(.vacancy(id, path))
        case .report(let report): self = .lead(.turn(report))
        case .renewed(let id): self = .lead(.renewed(id))
        case .waiting(let id, let reason): self = .lead(.waiting(id, reason: reason))
        case .missing(let id, let order): self = .lead(.missing(id, order: order))
        case .disowned(let id): self = .lead(.disowned(id))
        }
    }
}
