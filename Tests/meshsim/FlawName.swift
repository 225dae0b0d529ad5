internal import ArgumentParser
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

typealias RaftFlawName = FlawName<RaftFlaw>
typealias PartitionFlawName = FlawName<PartitionFlaw>

/// A planted bug, as `--flaw` names it.
struct FlawName<Flaw: RawRepresentable<String> & CaseIterable & Sendable>: ExpressibleByArgument {
    static var allValueStrings: [String] { Flaw.allCases.map(\.rawValue) }

    let flaw: Flaw

    init?(argument: String) {
        guard let flaw = Flaw(rawValue: argument) else { return nil }
        self.flaw = flaw
    }
}
