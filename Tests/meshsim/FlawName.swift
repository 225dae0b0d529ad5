internal import ArgumentParser
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

typealias RaftFlawName = FlawName<RaftFlaw>
typealias PartitionFlawName = FlawName<PartitionFlaw>

/// A planted bug, as `--flaw` names it.
struct FlawName<Flaw: RawRepresentable<String> & CaseIterable & Hashable & Sendable>: ExpressibleByArgument {
    static var allValueStrings: [String] { Flaw.allCases.map(\.rawValue) }

    let flaw: Flaw

    init?(argument: String) {
        guard let flaw = Flaw(rawValue: argument) else { return nil }
        self.flaw = flaw
    }

    /// Refuses the option in a build that has no planted bugs.
    func validate() throws {
        guard Planted<Flaw>.isAvailable else {
            throw ValidationError(
                "--flaw needs a debug build of meshsim, or one that is built with MESHNODE_TESTABLE=1")
        }
    }
}
