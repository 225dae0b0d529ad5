internal import CSodium
internal import FoundationEssentials
internal import MeshAPI
internal import MeshModels
internal import NIOPosix
internal import Synchronization
internal import SystemPackage

/// Finds the files of models on this node, and caches those from Hugging Face.
final class ModelFiles: Sendable {
    let directory: String
    private let host: any ServingHost
    private let http: OutboundClient
    /// The paths that are being downloaded.
    private let downloads = Mutex<Set<String>>([])
    /// The modification times of the files that `removeIfCorrupt` has found intact, by path.
    private let intact = Mutex<[String: Date]>([:])

    init(host: any ServingHost, http: OutboundClient) {
        self.directory = host.dataDirectory + "/models"
        self.host = host
        self.http = http
    }

    /// Paths for the engine's command. A whole repository is passed by its name, and the engine downloads it.
    func fetch(_ options: ModelOptions, for replica: LocalReplica) async throws -> (source: String, tokenizer: String) {
        try Self.makeParent(of: self.directory + "/")
        var paths: [String] = []
        for part in options.source?.parts ?? [] {
            paths.append(
                try await self.fetch(part, sha256: part == options.source ? options.sha256 : nil, for: replica))
        }
        // A directory or a repository has its own tokenizer.
        var isWhole = false
        if case .path(let path)? = options.source {
            _ = FileManager.default.fileExists(atPath: path, isDirectory: &isWhole)
        }
        if case .hub(let file)? = options.source { isWhole = file.path.isEmpty }
        let tokenizer = isWhole ? "" : try await self.fetch(options.tokenizer, sha256: nil, for: replica)
        return (paths.first ?? "", tokenizer)
    }

    /// Checks a cached file against the checksum that it had when it was downloaded.
    ///
    /// That can take minutes, during which the GPU stays reserved, so an unchanged file is checked only once.
    func removeIfCorrupt(_ source: ModelSource?) async -> Bool {
        guard case .hub(let file)? = source, let recorded = self.recordedChecksum(of: file) else { return false }
        let path = self.path(of: file)
        let attributes = try? FileManager.default.attributesOfItem(atPath: path)
        let modified = attributes?[.modificationDate] as? Date
        let known: Date? = self.intact.withLock { $0[path] }
        guard known == nil || known != modified, let actual = try? await Self.sha256(of: path) else { return false }
        guard actual != recorded else {
            self.intact.withLock { $0[path] = modified }
            return false
        }
        return (try? FileManager.default.removeItem(atPath: path)) != nil
    }

    /// Removes the oldest download that no running model uses and no definition names by its path. Blocks.
    func dropOldest(defined: [ModelOptions], running: () -> [ModelOptions]) -> String? {
        func sources(_ models: [ModelOptions]) -> [ModelSource] {
            models.flatMap { ($0.source?.parts ?? []) + [$0.tokenizer].compactMap(\.self) }
        }
        for path in self.downloaded() where self.downloads.withLock({ $0.insert(path).inserted }) {
            // A replica that starts from here on waits, and then downloads the file again.
            defer { self.downloads.withLock { _ = $0.remove(path) } }
            let isUsed = sources(running()).contains {
                if case .hub(let file) = $0 { self.path(of: file) == path } else { false }
            }
            let isNamed = sources(defined).contains {
                if case .path(let top) = $0 { path.hasPrefix(top) } else { false }
            }
            guard !isUsed, !isNamed, (try? FileManager.default.removeItem(atPath: path)) != nil else { continue }
            try? FileManager.default.removeItem(atPath: path + ".sha256")
            return path
        }
        return nil
    }

    /// The downloads on the data directory's disk, oldest first. A file that someone has copied here has no checksum.
    private func downloaded() -> [String] {
        let files = FileManager.default
        let hub = self.directory + "/hub/"
        let disk = (try? files.attributesOfItem(atPath: self.host.dataDirectory + "/."))?[.systemNumber] as? AnyHashable
        var found = [(modified: Date, path: String)]()
        for name in (try? files.subpathsOfDirectory(atPath: hub)) ?? [] {
            guard files.fileExists(atPath: hub + name + ".sha256"),
                let attributes = try? files.attributesOfItem(atPath: hub + name),
                attributes[.systemNumber] as? AnyHashable == disk, let modified = attributes[.modificationDate] as? Date
            else { continue }
            found.append((modified, hub + name))
        }
        return found.sorted(by: <).map(\.path)
    }

    private func fetch(_ source: ModelSource?, sha256: String?, for replica: LocalReplica) async throws -> String {
        switch source {
        case nil: return ""
        case .path(let path):
            guard FileManager.default.isReadableFile(atPath: path) else {
                throw ReplicaFailure(
                    "\(path) does not exist or is not readable; copy it there, or correct the definition")
            }
            guard let sha256 else { return path }
            replica.progress = "verifying"
            let actual = try await Self.sha256(of: path)
            guard actual == sha256 else {
                throw ReplicaFailure("\(path) is corrupt: its SHA-256 is \(actual), not \(sha256)")
            }
            return path
        case .hub(let file):
            guard !file.path.isEmpty else { return file.repository }
            let path = self.path(of: file)
            replica.progress = "waiting for another replica's download"
            while !self.downloads.withLock({ $0.insert(path).inserted }) {
                try await Task.sleep(for: .milliseconds(200))
            }
            defer { self.downloads.withLock { _ = $0.remove(path) } }
            if FileManager.default.fileExists(atPath: path), sha256 == nil || sha256 == self.recordedChecksum(of: file)
            {
                return path
            }
            let own = replica.deployment.environment
            let inherited = ProcessInfo.processInfo.environment
            // The node's token is only for the node's endpoint.
            let variables: [String: String] = own["HF_ENDPOINT"] == nil ? inherited.merging(own) { $1 } : own
            let download = HubDownload(
                file: file, path: path, endpoint: variables["HF_ENDPOINT"] ?? "https://huggingface.co",
                token: variables["HF_TOKEN"], http: self.http, host: self.host)
            try await download.run(sha256: sha256) { replica.progress = $0 }
            return path
        }
    }

    private func path(of file: ModelSource.HubFile) -> String {
        "\(self.directory)/hub/\(file.repository)/\(file.revision)/\(file.path)"
    }

    private func recordedChecksum(of file: ModelSource.HubFile) -> String? {
        FileManager.default.contents(atPath: self.path(of: file) + ".sha256").map {
            String(decoding: $0, as: UTF8.self)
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

    static func sha256(of path: String) async throws -> String {
        let isCancelled = CancelFlag()
        do {
            return try await withTaskCancellationHandler {
                try await NIOThreadPool.singleton.runIfActive { try self.hash(path, isCancelled) }
            } onCancel: {
                isCancelled.value.store(true, ordering: .relaxed)
            }
        } catch let error as Errno {
            throw ReplicaFailure("cannot read \(path): \(error)")
        }
    }

    private final class CancelFlag: Sendable {
        let value = Atomic(false)
    }

    private static func hash(_ path: String, _ isCancelled: CancelFlag) throws -> String {
        let file = try FileDescriptor.open(FilePath(path), .readOnly, options: .closeOnExec)
        defer { try? file.close() }
        var state = crypto_hash_sha256_state()
        var buffer = [UInt8](repeating: 0, count: 1 << 20)
        // Each pointer lasts for one call, and no length exceeds its array.
        unsafe crypto_hash_sha256_init(&state)
        while case let count = try unsafe buffer.withUnsafeMutableBytes({ try unsafe file.read(into: $0) }), count > 0 {
            if isCancelled.value.load(ordering: .relaxed) { throw CancellationError() }
            unsafe crypto_hash_sha256_update(&state, buffer, UInt64(count))
        }
        unsafe crypto_hash_sha256_final(&state, &buffer)
        return buffer.prefix(32).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
