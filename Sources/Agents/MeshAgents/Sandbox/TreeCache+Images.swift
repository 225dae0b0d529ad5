internal import MeshAPI
internal import MeshEngine
internal import MeshRuns
internal import MeshSandbox
internal import MeshServices
internal import MeshWorkers
internal import MeshWorkspaces
internal import Synchronization

/// An image on this node's disk, for as long as this value lasts.
struct SharedImage: Sendable {
    let claim: SharedTrees<ImagePull.Unpacked>.Claim
    let forJob: Sandbox.Job.Image
}

extension TreeCache {
    /// Unpacking takes memory that no sandbox has reserved.
    private static let pulls = Permits(2)
    private static let lookups = Permits(4)
    private static let lookupWaitMax = Duration.seconds(600)
    /// An image that did not fit is tried again after this time, or once this much more is free.
    private static let retry = (time: Duration.seconds(300), bytes: 64 << 20)

    /// The image as it was at the run's first call. The call waits while this node pulls it.
    func image(_ image: SandboxImage, for step: RunStep, in workspace: Workspace, guardian: OrphanGuard?) async throws
        -> SharedImage
    {
        guard !self.forbidsPrograms else {
            throw AgentError(
                .toolUnavailable,
                "no program of the image \(image.name) can start, because this node's data directory is mounted noexec",
                hint: "mount it without noexec")
        }
        var isLookedUp = false
        let digest = try await workspace.digest(ofImage: image.name, for: step) {
            if let pinned = image.pinnedDigest { return pinned }
            let reason = "this node is looking up the image \(image.name)"
            let outcome = try await workspace.waiting(because: reason, at: step.key + "/wait-digest") {
                () -> Result<ImagePull.Lookup, any Error>? in
                do { return .success(try await self.lookUp(image, guardian: guardian)) } catch {
                    return .failure(error)
                }
            }
            guard let found = try outcome?.get() else { throw CancellationError() }
            if let trouble = found.trouble { await workspace.warn(ofCachedImage: found.digest, because: trouble) }
            isLookedUp = true
            return found.digest
        }
        let claim = self.images.claim(digest) { try await self.pull(image, digest, as: $0, guardian: guardian) }
        let reason = "this node is pulling the image \(image.name)"
        var outcome = claim.outcome
        if outcome == nil {
            outcome = try await workspace.waiting(because: reason, at: step.key + "/wait-image") {
                await claim.wait(upTo: ImagePull.timeMax * 2)
            }
        }
        try Task.checkCancellation()
        guard let unpacked = try outcome?.get() else {
            throw AgentError(.toolUnavailable, reason + ", and has not finished", hint: "try again later")
        }
        // A run that has come from another node may have an older image than the tag's.
        if isLookedUp || self.cachedDigest(of: image) == nil { self.remember(digest, for: image) }
        let root = "\(self.path)/\(claim.name)/\(ImagePull.Unpacked.root)"
        return SharedImage(claim: claim, forJob: Sandbox.Job.Image(root: root, variables: unpacked.variables))
    }

    /// What the image's tag last stood for, if this node still has that image.
    private func cachedDigest(of image: SandboxImage) -> String? {
        guard let key = image.tagKey, let digest = self.tags.withLock({ $0[key] }) else { return nil }
        return self.images.isFilled(digest) ? digest : nil
    }

    private func remember(_ digest: String, for image: SandboxImage) {
        guard let key = image.tagKey else { return }
        self.tags.withLock { tags in
            tags = tags.filter { self.images.isFilled($0.value) }
            tags[key] = digest
        }
    }

    private func lookUp(_ image: SandboxImage, guardian: OrphanGuard?) async throws -> ImagePull.Lookup {
        let cached = self.cachedDigest(of: image)
        let timeout = cached == nil ? Self.lookupWaitMax : ImagePull.recheckTimeMax
        guard let permit = await Self.lookups.wait(in: image.name, timeout: timeout) else {
            try Task.checkCancellation()
            let busy = "this node is busy looking up images"
            guard let cached else { throw AgentError(.toolUnavailable, busy, hint: "try again later") }
            return ImagePull.Lookup(digest: cached, trouble: busy)
        }
        defer { permit.release() }
        return try await self.withRoom(for: image, knownAs: image.name) {
            try await self.withDirectory { _, path in
                try await ImagePull(of: image, in: path, reserve: self.reserve, guardian: guardian).lookUp(
                    cached: cached)
            }
        }
    }

    private func pull(_ image: SandboxImage, _ digest: String, as name: String, guardian: OrphanGuard?) async throws
        -> (
            value: ImagePull.Unpacked, bytes: Int
        )
    {
        guard let permit = await Self.pulls.wait(in: "", timeout: ImagePull.timeMax) else {
            throw AgentError(.toolUnavailable, "this node is busy pulling other images", hint: "try again later")
        }
        defer { permit.release() }
        let unpacked = try await self.withRoom(for: image, knownAs: digest) {
            try await self.filling(name) { top in
                let pull = ImagePull(of: image, in: "\(self.path)/\(name)", reserve: self.reserve, guardian: guardian)
                let unpacked = try await pull.unpack(digest)
                // With umoci before 0.4.7, an image can make its root a link, which would lead into the node.
                guard (try? top.directory(WorkPath(ImagePull.Unpacked.root))) != nil else {
                    throw AgentError(
                        .toolUnavailable, "the root of the image \(image.name) is not a directory",
                        hint: "use another image")
                }
                try await BlockingWork.run { _ in try top.directory(WorkPath("state")).remove(Array("layout".utf8)) }
                return unpacked
            }
        }
        return (unpacked, unpacked.bytes)
    }

    /// An image does not say how large it is, so the cache gives way only once the disk has turned out too full.
    private func withRoom<Value>(for image: SandboxImage, knownAs key: String, _ body: () async throws -> Value)
        async throws -> Value
    {
        let failed = self.oversized.withLock { oversized in
            oversized = oversized.filter { $0.value.until > .now }
            return oversized[key]
        }
        if failed.map({ self.freeBytes - $0.free > Self.retry.bytes }) ?? true {
            repeat {
                do { return try await body() } catch is ImagePull.DiskFull {}
            } while await self.dropIdle()
            let free = self.freeBytes
            self.oversized.withLock { $0[key] = (free, .now + Self.retry.time) }
        }
        throw AgentError(
            .toolUnavailable, "this node's disk has no room for the image \(image.name)",
            hint: "free some space on the disk of its data directory")
    }
}
