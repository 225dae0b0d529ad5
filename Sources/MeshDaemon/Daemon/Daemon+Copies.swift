internal import Logging
internal import MeshCore
internal import MeshTransport

// Nodes that must not take part in the mesh: copies of a running node, and nodes that the members refuse.
extension Daemon {
    /// Ends the start if this directory was copied from a node that still runs at its last known address.
    ///
    /// The directory stays unusable. Otherwise a supervisor would restart the copy until the original is down for a
    /// moment, and the copy would take its place with outdated data.
    func refuseToRunAsCopy(at address: Endpoint) async throws {
        guard let previous = self.memory.ownLastAddress, previous != address,
            await self.network.findsOriginal(at: previous)
        else { return }
        throw try self.directory.markUnusable(because: "it is a copy of the directory of the node at \(previous)")
    }

    /// Leaves gossip and closes all streams once any member has refused this node for good. It was evicted or has
    /// forgotten its votes, so it must not form a quorum with members that do not know that yet.
    func withdrawIfRefused() async {
        guard !self.state.isWithdrawn, let member = self.network.refusedBy.first(where: { $0.value == .notAdmitted })
        else { return }
        self.state.isWithdrawn = true
        self.logger.error(
            "a member refuses this node: it was evicted, or an outdated copy of its data directory was started",
            metadata: [
                "member": "\(member.key.short)", "hint": "move the directory away, and join with --join and a token",
            ])
        await self.network.leave()
    }
}
