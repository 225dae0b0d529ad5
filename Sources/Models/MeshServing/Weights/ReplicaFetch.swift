internal import FoundationEssentials
internal import MeshCore
internal import NIOHTTP1

/// Brings the files of one replica into the cache: from this node, else from a member, else from the hub.
struct ReplicaFetch {
    let replica: LocalReplica
    let sources: HubSources
    let cache: WeightsCache
    let peers: PeerFiles
    let hub: Hub
    let host: any ServingHost

    /// Where a file waits that had to be downloaded before the pin, because the hub names no checksum for it.
    var unpinnedVariant: String { "new-\(self.replica.entry.id)" }

    // MARK: Choosing a revision

    /// The revision to pin. Nil for a whole repository whose commit the hub does not tell, which is left to the engine.
    ///
    /// If the cached files have no known commit, the hub is not asked.
    func resolve() async throws -> WeightsPin? {
        if let repository = self.sources.repository {
            var commit = repository.namedCommit
            if commit == nil, !self.hub.isOffline { commit = try? await self.hub.commit(of: repository) }
            return commit.map { WeightsPin(source: self.sources.name, commit: $0, checksums: [:]) }
        }
        var hub = self.hub
        var cached = try await self.cache.pin(of: self.sources)
        let cannotMove = self.sources.files.allSatisfy { $0.namedCommit != nil }
        if let cached, cannotMove || cached.commit == nil { return cached }
        if cached == nil { cached = await self.peers.cachedPin(of: self.replica.entry.key, source: self.sources.name) }
        if let cached, cannotMove || cached.commit == nil { return cached }
        if cached != nil { hub.rateLimitTimeout = .zero }
        do { return try await self.resolve(on: hub) } catch {
            guard let cached, !Task.isCancelled else { throw error }
            return cached
        }
    }

    private func resolve(on hub: Hub) async throws -> WeightsPin {
        var pin = WeightsPin(source: self.sources.name, commit: nil, checksums: [:])
        for file in self.sources.files {
            // The first answer fixes the commit, so a push cannot come between two parts.
            let commit = self.sources.commit(of: file, in: pin)
            let found = try await self.naming(file) { try await self.resolve(file, at: commit, on: hub) }
            self.sources.add(file, checksum: found.checksum, commit: found.commit, to: &pin)
        }
        return pin
    }

    private func resolve(_ file: ModelSource.HubFile, at known: String?, on hub: Hub) async throws -> (
        checksum: String, commit: String?
    ) {
        let demanded = self.sources.demanded[file.name]
        let usual = self.cache.path(of: file)
        if self.cache.isCopiedByHand(usual), let own = try await self.cache.checksum(at: usual), own == demanded ?? own
        {
            return (own, known)
        }
        let head = try await hub.request(.HEAD, file, at: known)
        let commit = known ?? head.commit ?? file.namedCommit
        if let demanded, let offered = head.sha256, offered != demanded {
            throw ReplicaFailure("the file is corrupt or has changed: its SHA-256 is \(offered), not \(demanded)")
        }
        if let checksum = demanded ?? head.sha256 { return (checksum, commit) }
        let path = self.cache.path(of: file, variant: self.unpinnedVariant)
        let part = try await PartialFile(of: path, host: self.host)
        let checksum = try await HubDownload(file: file, commit: commit, hub: hub).run(into: part, expected: nil) {
            self.replica.progress = $0
        }
        try self.cache.install(part.path, checksum: checksum, at: path)
        return (checksum, commit)
    }

    // MARK: Getting the files

    /// Makes `path` the pinned version of the file. It appears there only when it is complete and verified.
    func obtain(_ file: ModelSource.HubFile, of pin: WeightsPin, at path: String) async throws {
        guard let checksum = pin.checksums[file.name] else { throw ReplicaFailure("the pin lacks \(file.name)") }
        let commit = self.sources.commit(of: file, in: pin)
        self.replica.progress = "waiting for another replica's download"
        try await self.cache.lock(path)
        defer { self.cache.unlock(path) }
        if try await self.cache.checksum(at: path) != checksum,
            try await !self.cache.link(file, checksum: checksum, to: path)
        {
            try await self.naming(file) { try await self.download(file, at: commit, checksum: checksum, to: path) }
        }
        try self.cache.record(commit: commit, at: path)
    }

    private func download(_ file: ModelSource.HubFile, at commit: String?, checksum: String, to path: String)
        async throws
    {
        let progress: @Sendable (String) -> Void = { [replica] in replica.progress = $0 }
        let part = try await PartialFile(of: path, host: self.host)
        defer { part.removeIfEmpty() }
        var failed = Set<NodeID>()
        var suspects = Set<NodeID>()
        while let holder = try await self.peers.holderOrClaim(checksum, except: failed, progress: progress) {
            let before = part.size
            let copy = PeerDownload(checksum: checksum, holder: holder, peers: self.peers)
            switch try await copy.run(into: part, progress: progress) {
            case .verified: return try self.cache.install(part.path, checksum: checksum, at: path)
            case .broken: if part.size == before { failed.insert(holder.node) }
            // The damage may be in the bytes that were there before, so the member gets one try from the start.
            case .corrupt: if before == 0 || !suspects.insert(holder.node).inserted { failed.insert(holder.node) }
            }
        }
        defer { self.peers.release(checksum) }
        _ = try await HubDownload(file: file, commit: commit, hub: self.hub)
            .run(into: part, expected: checksum, progress: progress)
        try self.cache.install(part.path, checksum: checksum, at: path)
    }

    private func naming<Value>(_ file: ModelSource.HubFile, _ work: () async throws -> Value) async throws -> Value {
        do { return try await work() } catch let failure as ReplicaFailure {
            let note = await self.noteOnCachedCopy(of: file)
            throw ReplicaFailure(
                "the download of hf://\(file.repository)/\(file.path) failed: \(failure.reason)\(note)")
        }
    }

    /// Says why a file that the user has put into the cache is not served.
    private func noteOnCachedCopy(of file: ModelSource.HubFile) async -> String {
        let path = self.cache.path(of: file)
        if self.cache.isCopiedByHand(path) { return ". The file \(path) is not used, because it has another SHA-256" }
        guard FileManager.default.fileExists(atPath: path), (try? await self.cache.checksum(at: path)) == nil else {
            return ""
        }
        return ". The file \(path) has changed since its download; to serve it as it is, remove its .sha256 file, "
            + "delete the model and apply it again"
    }
}
