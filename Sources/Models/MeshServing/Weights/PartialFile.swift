internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import NIOPosix
internal import SystemPackage

/// The `.part` file of a download, which is hashed while it grows. Members and the hub continue each other's work.
final class PartialFile {
    private static let bytesBetweenRoomChecks = 8 << 20

    let path: String
    private let host: any ServingHost
    private let file: FileDescriptor
    private var digest: FileDigest
    /// The size at the last room check.
    private var checked = 0

    /// Opens the part of the file at `destination`, and reads what an earlier download has left in it.
    init(of destination: String, host: any ServingHost) async throws {
        let path = destination + ".part"
        self.path = path
        self.host = host
        self.digest = try FileDigest()
        try ModelFiles.makeParent(of: path)
        do {
            self.file = try FileDescriptor.open(
                FilePath(path), .readWrite, options: [.create, .append, .closeOnExec], permissions: .ownerReadWrite)
        } catch {
            throw ReplicaFailure("cannot write \(path): \(error)")
        }
        try await self.digest.add(restOf: self.file)
        self.checked = self.size
    }

    deinit { try? self.file.close() }

    var size: Int { self.digest.size }

    /// Prepares for a file of this size.
    func expect(size: Int) throws {
        if self.size > size { try self.restart() }
        guard let room = self.host.diskRoom, size - self.size > room else { return }
        let sizes = SizeText(needed: size - self.size, available: [room])
        throw ReplicaFailure(
            "the disk is too full: \(sizes.needed) needed, and the data directory has room for \(sizes.text(room))")
    }

    func append(_ bytes: [UInt8]) async throws {
        let (file, digest, checked) = (self.file, self.digest, self.checked)
        let unchecked = self.size + bytes.count - checked
        let isCheckDue = unchecked >= Self.bytesBetweenRoomChecks
        do {
            try await NIOThreadPool.singleton.runIfActive {
                try file.writeAll(bytes)
                try digest.add(bytes)
                // This starts the write to the disk. Gigabytes of dirty pages would stall the database's next fsync.
                if isCheckDue { _ = posix_fadvise(file.rawValue, checked, unchecked, POSIX_FADV_DONTNEED) }
            }
            guard isCheckDue else { return }
            self.checked = self.size
            // Other downloads and the database take from the room that there was at the start.
            if self.host.diskRoom == 0 { throw Errno.noSpace }
        } catch let error as Errno {
            // The node's database needs the room more.
            if error == Errno.noSpace { try self.restart() }
            throw ReplicaFailure("cannot write \(self.path): \(error)")
        }
    }

    func restart() throws {
        self.digest = try FileDigest()
        self.checked = 0
        do { try self.file.resize(to: 0) } catch { throw ReplicaFailure("cannot write \(self.path): \(error)") }
    }

    /// Makes the file durable, and returns its SHA-256. Only `restart` may follow.
    func finish() async throws -> String {
        let descriptor = self.file.rawValue
        let status = try await NIOThreadPool.singleton.runIfActive { fsync(descriptor) == 0 ? 0 : errno }
        guard status == 0 else {
            try self.restart()
            throw ReplicaFailure("cannot write \(self.path): \(Errno(rawValue: status))")
        }
        return try self.digest.finish()
    }

    func removeIfEmpty() {
        if self.size == 0 { try? FileManager.default.removeItem(atPath: self.path) }
    }
}
