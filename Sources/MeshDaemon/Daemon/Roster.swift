internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshRuntime

/// Who belongs to the mesh, and who of them is missing.
///
/// Gossip forgets a member that is away when all nodes restart. The meta group does not.
struct Roster {
    private static let warningsMax = 10

    /// The members that gossip knows, and the expected servers that it does not.
    let members: [Member]
    /// Servers that are suspect or dead, or that were stopped and still hold replicas.
    let missing: [Member]
    /// Servers that were stopped, and whose replicas have been replaced. Nothing waits for them.
    private let replaced: [Member]

    /// - Parameter start: when this node started, since which it has not heard of the servers that gossip lacks.
    init(gossip: [Member], expected: [ExpectedServer], start: Instant, mayHoldReplicas: (Member) -> Bool) {
        let known = Set(gossip.map(\.description.id))
        // Nothing waits for a member whose name a new node has taken.
        let present = Set(gossip.filter { $0.state == .alive }.map(\.description.name))
        let unheard = expected.filter { !known.contains($0.id) && !present.contains($0.name) }.map { server in
            let description = MemberDescription(
                id: server.id, boot: Boot(epoch: 0, nonce: 0), endpoint: server.endpoint, name: server.name)
            return Member(
                description: description, state: server.holdsReplicas ? .dead : .left, incarnation: 0, since: start)
        }
        self.members = gossip + unheard
        let away = (gossip + unheard).filter(mayHoldReplicas).filter {
            $0.state == .suspect || $0.state != .alive && !present.contains($0.description.name)
        }.sorted { $0.description.name < $1.description.name }
        let holds = Dictionary(expected.map { ($0.id, $0.holdsReplicas) }) { first, _ in first }
        self.missing = away.filter { $0.state != .left || holds[$0.description.id] == true }
        self.replaced = away.filter { $0.state == .left && holds[$0.description.id] == false }
    }

    /// One for each server that is away, for `doctor`.
    var findings: [Finding] {
        (self.missing + self.replaced).map { member in
            let (state, fix) = self.advice(on: member)
            return Finding(.warning, "members", Self.place(of: member), state, fix: fix)
        }
    }

    /// For `status`. A suspicion usually ends within seconds, and the table of members shows it.
    var warnings: [Warning] {
        (self.missing + self.replaced).filter { $0.state != .suspect }.prefix(Self.warningsMax).map { member in
            let (state, fix) = self.advice(on: member)
            return Warning("\(Self.place(of: member)) \(state)", fix: fix)
        }
    }

    private static func place(of member: Member) -> String {
        "\(member.description.name) at \(member.description.endpoint)"
    }

    private func advice(on member: Member) -> (state: String, fix: String) {
        let name = member.description.name
        let fix = "start it, or run 'meshnode evict \(name)' if it is gone for good"
        return switch member.state {
        case .alive, .suspect: ("is \(member.state.name)", "meshnode status --why \(name) shows why")
        case .dead: ("is dead", "meshnode status --why \(name) shows why; \(fix)")
        case .left where self.replaced.contains { $0.description.id == member.description.id }:
            ("is away, and holds no replicas any more", fix)
        case .left: ("was stopped, and is expected back", fix)
        }
    }
}
