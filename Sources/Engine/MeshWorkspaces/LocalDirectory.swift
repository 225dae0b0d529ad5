internal import Glibc
internal import MeshCore

/// A directory on this machine, whose content may be hostile: no operation follows a link below it. All of them block.
///
/// `unsafe`: each system call gets strings and buffers that last for the call, and keeps none of them.
package final class LocalDirectory: Sendable {
    /// What `lstat` says. A file whose status has not changed has not changed either, since no program can set `changed`.
    package struct Status: Equatable, Sendable {
        package enum Kind: Sendable { case file, directory, link, special }

        package var kind: Kind
        package var mode: Int
        package var size: Int
        /// In nanoseconds since 1970.
        package var modified: Int
        package var changed: Int
        /// It is a file or a link with several names.
        package var isHardLinked: Bool
        /// In an overlay's upper layer, it hides the lower layer's entry of this name.
        package var isWhiteout: Bool
        var inode: UInt

        fileprivate init(_ status: stat) {
            func nanoseconds(_ time: timespec) -> Int {
                min(max(time.tv_sec, -9_000_000_000), 9_000_000_000) * 1_000_000_000 + time.tv_nsec
            }
            self.kind =
                switch status.st_mode & S_IFMT {
                case S_IFREG: .file
                case S_IFDIR: .directory
                case S_IFLNK: .link
                default: .special
                }
            self.isHardLinked = self.kind != .directory && status.st_nlink > 1
            self.isWhiteout = status.st_mode & S_IFMT == S_IFCHR && status.st_rdev == 0
            self.mode = Int(status.st_mode & 0o7777)
            self.size = status.st_size
            self.inode = status.st_ino
            (self.modified, self.changed) = (nanoseconds(status.st_mtim), nanoseconds(status.st_ctim))
        }
    }

    /// An open file, which is closed when it is released.
    package final class File: Sendable {
        fileprivate let descriptor: Int32
        private let name: String

        fileprivate init(_ descriptor: Int32, _ name: String) { (self.descriptor, self.name) = (descriptor, name) }
        deinit { close(self.descriptor) }

        func seek(to offset: Int) throws { try checked(lseek(self.descriptor, offset, SEEK_SET), "read", self.name) }

        /// Exactly `count` bytes.
        package func read(_ count: Int) throws -> [UInt8] {
            var bytes = [UInt8](repeating: 0, count: count)
            var done = 0
            while done < count {
                let more = unsafe bytes[done...].withUnsafeMutableBytes {
                    unsafe Glibc.read(self.descriptor, $0.baseAddress, $0.count)
                }
                guard more != 0 else { throw MeshError(.conflict, "\(self.name) has changed while it was being read") }
                done += try checked(more, "read", self.name)
            }
            return bytes
        }

        package func write(_ bytes: [UInt8]) throws {
            var done = 0
            while done < bytes.count {
                let more = unsafe bytes[done...].withUnsafeBytes {
                    unsafe Glibc.write(self.descriptor, $0.baseAddress, $0.count)
                }
                done += try checked(more, "write", self.name)
            }
        }
    }

    /// Opens directories below one top. The one that it opened last, or one in that, costs no walk from the top.
    package struct Cursor: Sendable {
        private let top: LocalDirectory
        private var last: (path: WorkPath?, directory: LocalDirectory)

        package init(in top: LocalDirectory) { (self.top, self.last) = (top, (nil, top)) }

        package mutating func directory(_ path: WorkPath?) throws -> LocalDirectory {
            guard path != self.last.path else { return self.last.directory }
            let rest = path?.relative(to: self.last.path)
            self.last = (path, try rest.map(self.last.directory.directory) ?? self.top.directory(path))
            return self.last.directory
        }
    }

    private let handle: File
    /// Gets what is created.
    private let owner: UInt32?

    /// Links in `path` itself are followed.
    package init(at path: String, owner: UInt32? = nil) throws {
        let descriptor = unsafe Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        self.handle = File(try checked(descriptor, "open", path), path)
        self.owner = owner
    }

    private init(_ handle: File, owner: UInt32?) { (self.handle, self.owner) = (handle, owner) }

    /// Nil is this directory.
    package func directory(_ path: WorkPath?) throws -> LocalDirectory {
        try (path?.text.names ?? []).reduce(self) { try $0.directory(named: Array($1.utf8)) }
    }

    /// The names in it, as they are, with their status.
    package func list() throws -> [(name: [UInt8], status: Status)] {
        let own = try checked(unsafe openat(self.handle.descriptor, ".", O_RDONLY | O_CLOEXEC), "open", "a directory")
        guard let stream = unsafe fdopendir(own) else { throw failure("list", "a directory") }
        defer { unsafe closedir(stream) }
        var found: [(name: [UInt8], status: Status)] = []
        while let entry = unsafe readdir(stream) {
            // A record ends with its name, and may be shorter than the type.
            let start = unsafe UnsafeRawPointer(entry) + (MemoryLayout<dirent>.offset(of: \.d_name) ?? 0)
            let text = unsafe start.assumingMemoryBound(to: CChar.self)
            guard unsafe strcmp(text, ".") != 0, unsafe strcmp(text, "..") != 0 else { continue }
            var status = stat()
            let name = unsafe [UInt8](UnsafeRawBufferPointer(start: start, count: strlen(text)))
            guard unsafe fstatat(own, text, &status, AT_SYMLINK_NOFOLLOW) == 0 else {
                if errno == ENOENT { continue }
                throw failure("examine", String(decoding: name, as: UTF8.self))
            }
            found.append((name, Status(status)))
        }
        return found
    }

    // The operations on one entry take a name without a slash.

    package func status(of name: String) -> Status? {
        var status = stat()
        return unsafe fstatat(self.handle.descriptor, name, &status, AT_SYMLINK_NOFOLLOW) == 0 ? Status(status) : nil
    }

    /// Nil if it is not UTF-8.
    package func target(of name: String) throws -> String? {
        var buffer = [CChar](repeating: 0, count: 4_096)
        let count = try checked(unsafe readlinkat(self.handle.descriptor, name, &buffer, 4_096), "read", name)
        return String(validating: buffer.prefix(count), as: UTF8.self)
    }

    package func open(_ name: String) throws -> File {
        let descriptor = unsafe openat(self.handle.descriptor, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        return File(try checked(descriptor, "read", name), name)
    }

    /// The name must be free.
    package func createFile(_ name: String) throws -> File {
        let descriptor = unsafe openat(self.handle.descriptor, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        let file = File(try checked(descriptor, "create", name), name)
        try self.giveAway(name)
        return file
    }

    package func createDirectory(_ name: String, mode: Int = 0o700) throws {
        try checked(unsafe mkdirat(self.handle.descriptor, name, mode_t(mode)), "create", name)
        try self.giveAway(name)
    }

    package func createLink(_ name: String, to target: String) throws {
        try checked(unsafe symlinkat(target, self.handle.descriptor, name), "create", name)
        try self.giveAway(name)
    }

    package func createWhiteout(_ name: String) throws {
        try checked(unsafe mknodat(self.handle.descriptor, name, S_IFCHR, 0), "hide", name)
        try self.giveAway(name)
    }

    /// Whether it hides the directory of the same path in an overlay's lower layer.
    package func isOpaque() throws -> Bool {
        var value: UInt8 = 0
        guard unsafe fgetxattr(self.handle.descriptor, "user.overlay.opaque", &value, 1) < 0 else {
            return value == UInt8(ascii: "y")
        }
        guard errno == ENODATA else { throw failure("examine", "a directory's attributes") }
        return false
    }

    /// A link has no mode of its own, and must not be given one.
    package func set(_ name: String, mode: Int?, modified: Int? = nil) throws {
        if let mode, self.status(of: name)?.kind != .link {
            try checked(unsafe fchmodat(self.handle.descriptor, name, mode_t(mode), 0), "change", name)
        }
        guard let modified else { return }
        let seconds = (modified - (modified < 0 ? 999_999_999 : 0)) / 1_000_000_000
        let time = timespec(tv_sec: seconds, tv_nsec: modified - seconds * 1_000_000_000)
        try checked(unsafe utimensat(self.handle.descriptor, name, [time, time], AT_SYMLINK_NOFOLLOW), "change", name)
    }

    package func rename(_ name: String, to other: String, in directory: LocalDirectory? = nil) throws {
        let target = (directory ?? self).handle.descriptor
        try checked(unsafe renameat(self.handle.descriptor, name, target, other), "replace", other)
    }

    /// Removes an entry and all below it, however deep that is. A missing one is no error.
    package func remove(_ name: [UInt8]) throws {
        let text = name.map(CChar.init(bitPattern:)) + [0]
        let shown = String(decoding: name, as: UTF8.self)
        guard unsafe unlinkat(self.handle.descriptor, text, 0) != 0, errno != ENOENT else { return }
        guard errno == EISDIR else { throw failure("remove", shown) }
        _ = unsafe fchmodat(self.handle.descriptor, text, 0o700, 0)
        let top = try self.directory(named: name)
        // The directories two levels down move up, so that no path and no stack grows.
        while case let entries = try top.list(), !entries.isEmpty {
            for (name, status) in entries {
                let text = name.map(CChar.init(bitPattern:)) + [0]
                if status.kind == .directory {
                    _ = unsafe fchmodat(top.handle.descriptor, text, 0o700, 0)
                    try top.directory(named: name).empty(into: top)
                }
                let flags = status.kind == .directory ? AT_REMOVEDIR : 0
                try checked(unsafe unlinkat(top.handle.descriptor, text, flags), "empty", shown)
            }
        }
        try checked(unsafe unlinkat(self.handle.descriptor, text, AT_REMOVEDIR), "remove", shown)
    }

    /// For this user, in bytes. A file system that reports no size, such as ramfs, has room for anything.
    package var freeBytes: Int {
        var status = statvfs()
        guard unsafe fstatvfs(self.handle.descriptor, &status) == 0 else { return 0 }
        return status.f_blocks > 0 ? Int(clamping: status.f_bavail * status.f_frsize) : .max
    }

    /// Whether its file system is mounted `noexec`.
    package var forbidsPrograms: Bool {
        // ST_NOEXEC, which the module Glibc lacks.
        let flag: UInt = 8
        var status = statvfs()
        return unsafe fstatvfs(self.handle.descriptor, &status) == 0 && status.f_flag & flag != 0
    }

    private func empty(into other: LocalDirectory) throws {
        for (name, status) in try self.list() {
            let own = self.handle.descriptor
            let text = name.map(CChar.init(bitPattern:)) + [0]
            guard status.kind == .directory else {
                try checked(unsafe unlinkat(own, text, 0), "empty", "a directory")
                continue
            }
            _ = unsafe fchmodat(own, text, 0o700, 0)
            let free = ".removed-\(status.inode)-\(UInt64.random(in: 0 ... .max))"
            try checked(unsafe renameat(own, text, other.handle.descriptor, free), "empty", "a directory")
        }
    }

    private func directory(named name: [UInt8]) throws -> LocalDirectory {
        let flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC
        let shown = String(decoding: name, as: UTF8.self)
        let descriptor = unsafe openat(self.handle.descriptor, name.map(CChar.init(bitPattern:)) + [0], flags)
        return LocalDirectory(File(try checked(descriptor, "enter", shown), shown), owner: self.owner)
    }

    private func giveAway(_ name: String) throws {
        guard let owner = self.owner else { return }
        try checked(unsafe fchownat(self.handle.descriptor, name, owner, owner, AT_SYMLINK_NOFOLLOW), "change", name)
    }
}

/// A system call has failed.
package struct LocalFileError: Error, CustomStringConvertible {
    package let description: String
}

/// The module Glibc lacks its header.
@_silgen_name("fgetxattr")
private func fgetxattr(_ file: Int32, _ name: UnsafePointer<CChar>, _ value: UnsafeMutableRawPointer, _ size: Int)
    -> Int

private func failure(_ action: String, _ name: String) -> LocalFileError {
    // glibc's texts for known errors are constants.
    let reason = unsafe String(cString: strerror(errno))
    return LocalFileError(description: "cannot \(action) \(name): \(reason)")
}

@discardableResult
private func checked<Result: SignedInteger>(_ result: Result, _ action: String, _ name: String) throws -> Result {
    guard result >= 0 else { throw failure(action, name) }
    return result
}
