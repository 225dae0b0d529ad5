internal import Logging
internal import MeshCore
internal import MeshMembership
internal import MeshRuntime
internal import MeshTransport

// Nodes that must not take part in the mesh: copies of a running node, and nodes that the members refuse.
extension Daemon {
    /// Ends the start if this directory was copied from a node that still runs at its last known address.
    ///
    /// The directory stays unusable. Otherwise a supervisor would restart the copy until the original is down for a
    /// moment, and the copy would take its place with outdated data.
    func refuseToRunAsCopy(at address: Endpoint) async throws {
        let members = MemberMemory.lastMembers(in: self.directory)
        guard let previous = members.first(where: { $0.id == self.network.localID })?.endpoint,
            previous != address,
            await self.network.findsOriginal(at: previous)
        else { return }
        throw try self.directory.markUnusable(because: "it is a copy of the directory of the node at \(previous)")
    }

    /// A node with the token of its mesh's original, or of a restore of its mesh, stays in its own mesh and says so.
    func warnIfForeign(_ token: MeshToken?) {
        guard let token, token.mesh != self.mesh.id else { return self.state.warn(ofToken: nil) }
        let text =
            self.mesh.id.restore == 0
            ? "the token that was given is not used: its mesh was restored from a backup of this one, and does not "
                + "admit this node"
            : "the token that was given only decrypts stored secrets: a restore has separated its mesh from this one, "
                + "and that mesh does not admit this node"
        let warning = Warning(text, fix: "replace it with the token that 'meshnode token' prints on this node")
        self.state.warn(ofToken: warning.description)
        self.logger.warning("\(warning.description)")
    }

    /// Leaves gossip and closes all streams once any member has refused this node for good. It was evicted or has
    /// forgotten its votes, so it must not form a quorum with members that do not know that yet.
    func withdrawIfRefused() async {
        guard !self.state.isWithdrawn,
            let member = self.network.refusals(knowing: self.state).first(where: { $0.value == .notAdmitted })
        else { return }
        self.state.isWithdrawn = true
        self.logger.error(
            "a member refuses this node: it was evicted, or an outdated copy of its data directory was started",
            metadata: ["member": "\(member.key.short)", "hint": "\(NodeService.rejoin)"])
        await self.network.leave()
    }
}

extension MeshNetwork {
    /// The refusals of the nodes that this one knows as members, from this boot or the last.
    ///
    /// A restored mesh without a restore id shares the network id of its original, and refuses all of its nodes.
    func refusals(knowing state: NodeState) -> [NodeID: StreamRefusal] {
        self.refusedBy.filter { node, _ in
            self.name(of: node) != nil || state.unmet(besides: []).contains { $0.id == node }
        }
    }
}
