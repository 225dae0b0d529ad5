internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshRuns
internal import MeshSandbox
internal import MeshServices
internal import MeshStore
internal import MeshWorkspaces
internal import Synchronization

/// A base's layer on this node's disk, for as long as this value lasts.
struct SharedLayer: Sendable {
    /// What the node knows of one version of a base.
    struct Unpacked: Sendable {
        let root: Piece
        /// Nil if the base has no layer, or is no longer whole.
        var layer: (content: BaseLayer, files: LocalDirectory)?
    }

    static let directoryName = "layer"

    let claim: SharedTrees<Unpacked>.Claim
    let content: BaseLayer
    let files: LocalDirectory
}

extension TreeCache {
    /// A shorter wait is not worth a step.
    private static let quietWaitMax = Duration.seconds(1)
    private static let unpackTimeMax = Duration.seconds(30 * 60)
    private static let probeLife = Duration.seconds(600)
    /// Two layers that are written at once would count on the same free space.
    private static let fills = Permits(1)

    /// The layer of the base with which these files began. Nil if a sandbox must get a copy of all files instead.
    func layer(under files: Manifest, excluding scratch: [WorkPath], for step: RunStep, in workspace: Workspace)
        async throws -> SharedLayer?
    {
        guard let root = files.snapshot.base, await self.hasOverlays() else { return nil }
        let key = ([root.pack, "\(root.offset)"] + scratch.map(\.text).sorted()).joined(separator: "\n")
        let claim = self.layers.claim(key) { try await self.unpack(root, excluding: Set(scratch), as: $0) }
        var outcome = await claim.wait(upTo: Self.quietWaitMax)
        if outcome == nil {
            try Task.checkCancellation()
            outcome = try await workspace.waiting(
                because: "this node is unpacking the base", at: step.key + "/wait-base"
            ) {
                await claim.wait(upTo: Self.unpackTimeMax)
            }
        }
        try Task.checkCancellation()
        guard let unpacked = try outcome?.get() else {
            throw AgentError(.toolUnavailable, "this node is still unpacking the base", hint: "try again later")
        }
        return unpacked.layer.map { SharedLayer(claim: claim, content: $0.content, files: $0.files) }
    }

    private func unpack(_ root: Piece, excluding scratch: Set<WorkPath>, as name: String) async throws -> (
        value: SharedLayer.Unpacked, bytes: Int
    ) {
        var snapshot = Snapshot(emptyIn: "")
        snapshot.root = root
        let none = (value: SharedLayer.Unpacked(root: root), bytes: 0)
        let reader = PackReader(self.actors)
        do {
            let base = try await Manifest(loading: snapshot, using: self.actors)
            guard let layer = try await BaseLayer(of: base, excluding: scratch, reading: reader) else { return none }
            let paths = layer.paths.sorted()
            let bytes = layer.size + paths.count * WorkTree.entryBytes
            guard let permit = await Self.fills.wait(in: "", timeout: Self.unpackTimeMax) else {
                throw AgentError(.toolUnavailable, "this node is busy unpacking other bases", hint: "try again later")
            }
            defer { permit.release() }
            try await self.makeRoom(for: bytes)
            let files = try await self.filling(name) { top in
                try top.createDirectory(SharedLayer.directoryName, mode: 0o755)
                let files = try top.directory(WorkPath(SharedLayer.directoryName))
                _ = try await TreeWriter(wanted: base, directory: files).write(
                    paths, keeping: [], hiding: [], reading: reader)
                return files
            }
            return (SharedLayer.Unpacked(root: root, layer: (layer, files)), bytes)
        } catch let error as MeshError where error.code == .notFound {
            // A session that has replaced some of the base's files may be all that still holds the others.
            return none
        }
    }

    /// Drops the layers of bases that nothing holds any more.
    func dropDeletedLayers() async {
        for idle in self.layers.idle {
            let pack = idle.value.root.pack
            let isKept = try? await self.actors.keeps([pack], in: Piece.lender(ofPack: pack) ?? "")
            guard let isKept else { return }
            if !isKept { self.layers.drop(idle.key) }
        }
    }

    private func hasOverlays() async -> Bool {
        let probe = self.overlayProbe.withLock { probe in
            if let known = probe, known.until > .now { return known.works }
            let works = Task.detached { await self.obstacleToOverlays() == nil }
            probe = (works, .now + Self.probeLife)
            return works
        }
        let works = await probe.value
        if works { self.overlayProbe.withLock { $0?.until = .now + .seconds(365 * 86_400) } }
        return works
    }

    /// Why this node cannot mount an overlay for a sandbox and read its changes. Nil if it has just done so.
    package func obstacleToOverlays() async -> String? {
        do {
            return try await self.withDirectory { top, path in
                for name in ["state", "layer"] { try top.createDirectory(name) }
                let (upper, lower) = try (top.directory(WorkPath("state")), top.directory(WorkPath("layer")))
                for name in ["hidden", "removed", "replaced"] { try lower.createDirectory(name) }
                try upper.createWhiteout("hidden")
                var job = Sandbox.Job(command: [
                    "sh", "-ec", "test ! -e hidden; rmdir removed replaced; mkdir replaced",
                ])
                (job.tree, job.used, job.layer) = (path, [0, 0], path + "/layer")
                let result = try await SandboxCall(try Sandbox(limits: nil), job, timeout: .seconds(20))
                    .run(input: [], guardian: nil)
                let works =
                    try result.status == 0 && upper.status(of: "removed")?.isWhiteout == true
                    && upper.directory(WorkPath("replaced")).isOpaque()
                return works ? nil : "the file system of the data directory cannot keep an overlay's changes"
            }
        } catch { return String(AgentError(wrapping: error).message.trimmingPrefix(SandboxCall.refusalPrefix)) }
    }
}
