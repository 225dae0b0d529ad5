internal import FoundationEssentials
internal import Glibc
internal import Synchronization

/// The files from Hugging Face on this node.
///
/// A download has its checksum in `NAME.sha256`, and the commit that it came from, if that is known, in `NAME.commit`.
/// A file that someone has copied here has neither, and the mesh never replaces or removes it.
final class WeightsCache: Sendable {
    private let directory: String
    private let dataDirectory: String
    /// The checksums of the files that have been seen, by path. A file may have been removed since.
    private let known = Mutex<[String: String]>([:])
    /// The files that have been read in full, by path.
    private let hashed = Mutex<[String: (changed: Duration?, checksum: String)]>([:])
    /// The paths that are being written or removed.
    private let locked = Mutex<Set<String>>([])

    init(dataDirectory: String) {
        self.directory = dataDirectory + "/models/hub/"
        self.dataDirectory = dataDirectory
        self.scan()
    }

    /// A variant holds another version of the revision's files. No revision has `@` in its name.
    func path(of file: ModelSource.HubFile, variant: String? = nil) -> String {
        "\(self.directory)\(file.repository)/\(file.revision)\(variant.map { "@" + $0 } ?? "")/\(file.path)"
    }

    /// The paths that hold a version of the file, in any variant of its revision.
    func paths(of file: ModelSource.HubFile) -> [String] {
        self.known.withLock { Array($0.keys) }.filter { self.path($0, holds: file) }
    }

    func path(_ path: String, holds file: ModelSource.HubFile) -> Bool {
        path == self.path(of: file)
            || (path.hasPrefix("\(self.directory)\(file.repository)/\(file.revision)@")
                && path.hasSuffix("/" + file.path))
    }

    func paths(withChecksum checksum: String) -> [String] {
        self.known.withLock { $0.filter { $0.value == checksum }.map(\.key) }
            .filter { FileManager.default.fileExists(atPath: $0) }
    }

    /// Finds the downloads, and returns their paths. Blocks.
    @discardableResult
    func scan() -> [String] {
        let names = (try? FileManager.default.subpathsOfDirectory(atPath: self.directory)) ?? []
        return names.map { self.directory + $0 }.filter { self.recordedChecksum(at: $0) != nil }
    }

    // MARK: One file

    func isCopiedByHand(_ path: String) -> Bool {
        FileManager.default.fileExists(atPath: path) && self.recordedChecksum(at: path) == nil
    }

    /// Nil if there is no such file, or if it is a download whose content has changed.
    func checksum(at path: String) async throws -> String? {
        guard self.isCopiedByHand(path) else { return try await self.confirmedChecksum(at: path) }
        let checksum = try await self.actualChecksum(at: path)
        self.known.withLock { $0[path] = checksum }
        return checksum
    }

    /// Reads a download again if it has changed since its checksum was written.
    private func confirmedChecksum(at path: String) async throws -> String? {
        guard let recorded = self.recordedChecksum(at: path) else { return nil }
        let written = Self.times(of: path + ".sha256")?.modified
        if let written, let changed = Self.times(of: path)?.changed, changed <= written { return recorded }
        guard try await self.actualChecksum(at: path) == recorded else { return nil }
        Self.confirm(path)
        return recorded
    }

    /// The checksum that a download had when it was complete.
    func recordedChecksum(at path: String) -> String? {
        guard FileManager.default.fileExists(atPath: path), let checksum = Self.text(at: path + ".sha256") else {
            return nil
        }
        self.known.withLock { $0[path] = checksum }
        return checksum
    }

    /// Reading a file can take minutes, so an unchanged one is read only once.
    func actualChecksum(at path: String) async throws -> String {
        let changed = Self.times(of: path)?.changed
        if let last = self.hashed.withLock({ $0[path] }), last.changed == changed { return last.checksum }
        let checksum = try await FileDigest.sha256(of: path)
        self.hashed.withLock { $0[path] = (changed, checksum) }
        return checksum
    }

    func commit(at path: String) -> String? { Self.text(at: path + ".commit") }

    func record(commit: String?, at path: String) throws {
        guard let commit, commit != self.commit(at: path), !self.isCopiedByHand(path) else { return }
        try ModelFiles.write(Array(commit.utf8), to: path + ".commit")
    }

    /// Moves a complete file to `path`. A crash at any point leaves no file there with another file's checksum.
    func install(_ complete: String, checksum: String, at path: String) throws {
        self.remove(path)
        try ModelFiles.write(Array(checksum.utf8), to: path + ".sha256")
        try FileManager.default.moveItem(atPath: complete, toPath: path)
        Self.confirm(path)
        self.known.withLock { $0[path] = checksum }
    }

    /// Takes the file from another revision of its repository, if one has the same content.
    func link(_ file: ModelSource.HubFile, checksum: String, to path: String) async throws -> Bool {
        let twin = self.paths(withChecksum: checksum).first {
            $0.hasPrefix("\(self.directory)\(file.repository)/") && $0.hasSuffix("/" + file.path)
        }
        guard let twin, try await self.checksum(at: twin) == checksum else { return false }
        try ModelFiles.makeParent(of: path)
        try? FileManager.default.removeItem(atPath: path + ".link")
        guard (try? FileManager.default.linkItem(atPath: twin, toPath: path + ".link")) != nil else { return false }
        try self.install(path + ".link", checksum: checksum, at: path)
        Self.confirm(twin)
        try? FileManager.default.removeItem(atPath: path + ".part")
        return true
    }

    @discardableResult
    func remove(_ path: String) -> Bool {
        let isRemoved = (try? FileManager.default.removeItem(atPath: path)) != nil
        guard isRemoved || !FileManager.default.fileExists(atPath: path) else { return false }
        for suffix in [".sha256", ".commit"] { try? FileManager.default.removeItem(atPath: path + suffix) }
        self.known.withLock { $0[path] = nil }
        self.hashed.withLock { $0[path] = nil }
        return isRemoved
    }

    func remove(variant: String, of file: ModelSource.HubFile) {
        self.remove(self.path(of: file, variant: variant))
        try? FileManager.default.removeItem(atPath: "\(self.directory)\(file.repository)/\(file.revision)@\(variant)")
    }

    func lock(_ path: String) async throws {
        while !self.tryLock(path) { try await Task.sleep(for: .milliseconds(200)) }
    }

    func tryLock(_ path: String) -> Bool { self.locked.withLock { $0.insert(path).inserted } }

    func unlock(_ path: String) { self.locked.withLock { _ = $0.remove(path) } }

    /// The downloads on the data directory's disk, oldest first. Blocks.
    func downloadsByAge() -> [String] {
        let files = FileManager.default
        let disk = (try? files.attributesOfItem(atPath: self.dataDirectory + "/."))?[.systemNumber] as? AnyHashable
        var found = [(modified: Date, path: String)]()
        for path in self.scan() {
            guard let attributes = try? files.attributesOfItem(atPath: path),
                attributes[.systemNumber] as? AnyHashable == disk, let modified = attributes[.modificationDate] as? Date
            else { continue }
            found.append((modified, path))
        }
        return found.sorted(by: <).map(\.path)
    }

    /// `changed` is the inode's time. It also advances when a file is moved, linked, or copied with its old date.
    private static func times(of path: String) -> (modified: Duration, changed: Duration)? {
        func duration(_ time: timespec) -> Duration { .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec) }
        var status = stat()
        // Both pointers last for the call.
        guard unsafe stat(path, &status) == 0 else { return nil }
        return (duration(status.st_mtim), duration(status.st_ctim))
    }

    /// Records that a download has its checksum now. If that fails, the file is only read again.
    private static func confirm(_ path: String) {
        _ = unsafe utimes(path + ".sha256", nil)  // The path lasts for the call.
    }

    private static func text(at path: String) -> String? {
        FileManager.default.contents(atPath: path).map { String(decoding: $0, as: UTF8.self) }
    }
}
