internal import Glibc
internal import MeshCore
internal import MeshRuntime

/// A backup in a file, or on standard input for `-`.
package final class BackupInput {
    private let descriptor: Int32
    private let name: String
    /// How many bytes were read, after decompression.
    package private(set) var stateBytes = 0

    package init(_ path: String) throws {
        guard path != "-" || isatty(STDIN_FILENO) == 0 else {
            throw MeshError(.invalidArgument, "standard input is a terminal", hint: "pipe a backup in, or name a file")
        }
        self.name = path == "-" ? "standard input" : path
        self.descriptor = path == "-" ? dup(STDIN_FILENO) : unsafe open(path, O_RDONLY | O_CLOEXEC)
        guard self.descriptor >= 0 else { throw fileFailure("read", self.name) }
    }

    deinit { close(self.descriptor) }

    /// Reads all of it, and checks every checksum. It needs neither a node nor room on a disk.
    package func verify(keys: String?) throws -> BackupReport {
        var scan = BackupScan()
        let file = try self.file()
        let kept = try KeptKeys(at: keys, of: file.cluster)
        try file.verify(with: &scan)
        return scan.report(of: file, with: kept)
    }

    /// A backup may be uncompressed, as those of the HTTP API are.
    func file() throws -> BackupFile {
        var start = try self.read(BackupDecompressor.magic.count)[...]
        let decompressor =
            start.elementsEqual(BackupDecompressor.magic)
            ? try BackupDecompressor(start: Array(start), source: self.read) : nil
        func plain(_ count: Int) throws -> [UInt8] {
            guard !start.isEmpty else { return try self.read(count) }
            defer { start = start.dropFirst(count) }
            return try start.prefix(count) + self.read(max(0, count - start.count))
        }
        return try BackupFile(name: self.name) { count in
            do {
                let bytes = try decompressor?.read(count) ?? plain(count)
                self.stateBytes += bytes.count
                return bytes
            } catch let damage as BackupDamage {
                throw MeshError(.invalidArgument, "\(self.name) is damaged: \(damage.what)", hint: "use another backup")
            }
        }
    }

    /// Fewer bytes only at the end.
    private func read(_ count: Int) throws -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        var offset = 0
        while offset < count {
            let got = unsafe bytes[offset...].withUnsafeMutableBytes {
                unsafe Glibc.read(self.descriptor, $0.baseAddress, $0.count)
            }
            if got == 0 { break }
            guard got > 0 || errno == EINTR else { throw fileFailure("read", self.name) }
            offset += max(got, 0)
        }
        bytes.removeLast(count - offset)
        return bytes
    }
}

/// Writes a backup to a file, or to standard output for `-`. It returns only when the backup has arrived there whole.
package enum BackupOutput {
    package typealias Producer = (_ write: ([UInt8]) throws -> Void) async throws -> Void

    private static let pipeTimeout = Duration.seconds(120)
    /// `O_TMPFILE`, which Swift's Glibc module lacks.
    private static let unnamedFile = 0o20_000_000 | O_DIRECTORY

    /// - Parameter force: also replaces a file that is no backup.
    package static func write(to path: String, force: Bool, _ produce: Producer) async throws {
        guard path == "-" else { return try await self.create(path, force: force, produce) }
        let name = "standard output"
        guard isatty(STDOUT_FILENO) == 0 else {
            throw MeshError(.invalidArgument, "\(name) is a terminal", hint: "pipe the backup on, or name a file")
        }
        // A reader that has gone is an error with a message.
        signal(SIGPIPE, SIG_IGN)
        try await produce { try FileIO.writeAll($0, to: STDOUT_FILENO, path: name) }
        var status = stat()
        guard unsafe fstat(STDOUT_FILENO, &status) == 0 else { throw fileFailure("write", name) }
        if status.st_mode & S_IFMT == S_IFIFO { try self.awaitReader() }
        if status.st_mode & S_IFMT == S_IFREG, fsync(STDOUT_FILENO) != 0 { throw fileFailure("sync", name) }
    }

    /// The end of a backup, or all of a small one, fits into the pipe although nobody reads it.
    private static func awaitReader() throws {
        let deadline = ContinuousClock.now + Self.pipeTimeout
        while true {
            var watch = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
            var unread = Int32(0)
            let isClosed = unsafe poll(&watch, 1, 10) > 0
            guard unsafe ioctl(STDOUT_FILENO, UInt(FIONREAD), &unread) == 0, unread > 0 else { return }
            guard !isClosed, .now < deadline else {
                throw MeshError(
                    .unavailable, "the reader of standard output did not take the whole backup",
                    hint: "discard what it has stored, and check its errors")
            }
        }
    }

    /// The file appears under its name only once it is complete and durable.
    private static func create(_ path: String, force: Bool, _ produce: Producer) async throws {
        // The rename would replace a device or a link, such as /dev/null or /dev/stdout.
        var status = stat()
        guard unsafe lstat(path, &status) != 0 || status.st_mode & S_IFMT == S_IFREG else {
            throw MeshError(
                .invalidArgument, "cannot write \(path): it is not a regular file",
                hint: "give the name of a new file, or - for standard output")
        }
        guard force || status.st_size == 0 || (try? BackupInput(path).file()) != nil else {
            throw MeshError(
                .conflict, "\(path) exists, and cannot be read as a backup",
                hint: "give the name of a new file, or pass --force to replace it")
        }
        // No other file has this name, not even that of a second backup to the same path.
        let temporary = "\(path).\(String(UInt32.random(in: 1 << 28 ... .max), radix: 16)).partial"
        // Where the file system can, the file has no name until it is complete, so a killed command leaves nothing.
        let directory = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
        let unnamed = unsafe open(directory, O_WRONLY | Self.unnamedFile | O_CLOEXEC, 0o600)
        let descriptor = unsafe unnamed >= 0 ? unnamed : open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else {
            throw fileFailure("write", path, fix: "name a file in a directory that exists and is writable")
        }
        defer { close(descriptor) }
        do {
            try await produce { try FileIO.writeAll($0, to: descriptor, path: path) }
            guard fsync(descriptor) == 0 else { throw fileFailure("sync", path) }
            if unnamed >= 0,
                unsafe linkat(AT_FDCWD, "/proc/self/fd/\(unnamed)", AT_FDCWD, temporary, AT_SYMLINK_FOLLOW) != 0
            {
                throw fileFailure("write", path)
            }
            guard unsafe rename(temporary, path) == 0 else { throw fileFailure("replace", path) }
        } catch {
            _ = unsafe unlink(temporary)
            throw error
        }
        try FileIO.syncDirectory(of: path)
    }
}
