internal import FoundationEssentials
internal import MeshAPI
internal import MeshModels

/// Finds the files of models on this node, and caches those from Hugging Face.
final class ModelFiles: Sendable {
    let directory: String
    let peers: PeerFiles
    let pins: WeightsPins
    private let cache: WeightsCache
    private let host: any ServingHost
    private let http: OutboundClient

    init(
        host: any ServingHost, http: OutboundClient, mesh: any MeshClient, catalog: DeploymentCatalog,
        ledger: LedgerClient
    ) {
        self.directory = host.dataDirectory + "/models"
        self.cache = WeightsCache(dataDirectory: host.dataDirectory)
        self.peers = PeerFiles(mesh: mesh, catalog: catalog, cache: self.cache)
        self.pins = WeightsPins(mesh: mesh, catalog: catalog, ledger: ledger)
        self.host = host
        self.http = http
    }

    /// Paths for the engine's command. A whole repository is passed by its name and its pinned commit, and the engine
    /// downloads it.
    func fetch(_ options: ModelOptions, for replica: LocalReplica) async throws -> (
        source: String, tokenizer: String, commit: String?
    ) {
        try Self.makeParent(of: self.directory + "/")
        try await self.check(options.source, sha256: options.sha256, for: replica)
        try await self.check(options.usedTokenizer, sha256: nil, for: replica)
        var paths: [ModelSource.HubFile: String] = [:]
        var commit: String?
        if let sources = HubSources(replica.deployment) {
            let fetch = ReplicaFetch(
                replica: replica, sources: sources, cache: self.cache, peers: self.peers,
                hub: Hub(for: replica, http: self.http), host: self.host)
            defer { for file in sources.files { self.cache.remove(variant: fetch.unpinnedVariant, of: file) } }
            let pin = try await self.pins.pin(for: fetch)
            let variant = try await self.variant(for: pin, of: sources, key: replica.entry.key)
            for file in sources.files {
                let path = self.cache.path(of: file, variant: variant)
                try await fetch.obtain(file, of: pin, at: path)
                paths[file] = path
            }
            if sources.repository != nil { commit = pin.commit }
        }
        func argument(_ source: ModelSource?) -> String {
            switch source {
            case nil: ""
            case .path(let path): path
            case .hub(let file): paths[file] ?? file.repository
            }
        }
        return (argument(options.source?.parts.first), argument(options.usedTokenizer), commit)
    }

    /// Those of the checksums whose files this node has.
    func cachedChecksums(among checksums: Set<String>) -> Set<String> {
        checksums.filter { !self.cache.paths(withChecksum: $0).isEmpty }
    }

    /// Checks the cached versions of a file against the checksums that they had when they were downloaded.
    func removeIfCorrupt(_ source: ModelSource?) async -> Bool {
        guard let file = source?.hubFile else { return false }
        var wasCorrupt = false
        for path in self.cache.paths(of: file) {
            guard let recorded = self.cache.recordedChecksum(at: path),
                let actual = try? await self.cache.actualChecksum(at: path), actual != recorded
            else { continue }
            // Another revision may have a link to the same damaged file.
            for twin in self.cache.paths(withChecksum: recorded) {
                guard (try? await self.cache.actualChecksum(at: twin)) == actual else { continue }
                if self.cache.remove(twin) { wasCorrupt = true }
            }
        }
        return wasCorrupt
    }

    /// Removes the oldest download that no running model uses and no definition names by its path. Blocks.
    func dropOldest(defined: [ModelOptions], running: () -> [ModelOptions]) -> String? {
        func sources(_ models: [ModelOptions]) -> [ModelSource] {
            models.flatMap { ($0.source?.parts ?? []) + [$0.tokenizer].compactMap(\.self) }
        }
        for path in self.cache.downloadsByAge() where self.cache.tryLock(path) {
            // A replica that starts from here on waits, and then downloads the file again.
            defer { self.cache.unlock(path) }
            let isUsed = sources(running()).compactMap(\.hubFile).contains { self.cache.path(path, holds: $0) }
            let isNamed = sources(defined).contains {
                if case .path(let top) = $0 { path.hasPrefix(top) } else { false }
            }
            if !isUsed, !isNamed, self.cache.remove(path) { return path }
        }
        return nil
    }

    /// Names a directory of its own for a pin whose files must not replace those in the usual one.
    private func variant(for pin: WeightsPin, of sources: HubSources, key: String) async throws -> String? {
        var isTaken = self.pins.isContested(pin, of: key)
        for file in sources.files where self.cache.isCopiedByHand(self.cache.path(of: file)) {
            if try await self.cache.checksum(at: self.cache.path(of: file)) != pin.checksums[file.name] {
                isTaken = true
            }
        }
        guard isTaken else { return nil }
        let digest = try FileDigest()
        try digest.add(Array(pin.checksums.values.sorted().joined().utf8))
        return String(try digest.finish().prefix(12))
    }

    private func check(_ source: ModelSource?, sha256: String?, for replica: LocalReplica) async throws {
        guard case .path(let path)? = source else { return }
        guard FileManager.default.isReadableFile(atPath: path) else {
            throw ReplicaFailure("\(path) does not exist or is not readable; copy it there, or correct the definition")
        }
        guard let sha256 else { return }
        replica.progress = "verifying"
        let actual = try await FileDigest.sha256(of: path)
        guard actual == sha256 else {
            throw ReplicaFailure("\(path) is corrupt: its SHA-256 is \(actual), not \(sha256)")
        }
    }

    // MARK: Files

    static func makeParent(of path: String) throws {
        let parent = String(path[..<(path.lastIndex(of: "/") ?? path.endIndex)])
        do { try FileManager.default.createDirectory(atPath: parent, withIntermediateDirectories: true) } catch {
            throw ReplicaFailure("cannot create \(parent): \(error)")
        }
    }

    static func write(_ bytes: [UInt8], to path: String) throws {
        try self.makeParent(of: path)
        do { try Data(bytes).write(to: URL(filePath: path), options: .atomic) } catch {
            throw ReplicaFailure("cannot write \(path): \(error)")
        }
    }
}
