internal import Glibc
internal import MeshAPI
internal import MeshCore
internal import MeshRuntime
internal import MeshStorage
internal import MeshTransport

/// Whether a disk keeps what a node promises: room, speed, and a file system whose fsync means it.
struct DiskChecks {
    let directory: String

    /// Every acknowledgement waits for one.
    private static let slow = Duration.milliseconds(50)
    private static let tries = 8

    func findings() -> [Finding] {
        guard let room = DiskRoom(of: self.directory) else {
            return [Finding(.problem, "disk", self.directory, "cannot query its file system", fix: "check the mount")]
        }
        guard !room.isReadOnly else {
            return [
                Finding(
                    .problem, "disk", self.directory, "the file system is read-only",
                    fix: "disk errors often cause this: check dmesg, repair the disk, and mount it read-write")
            ]
        }
        return [self.room(room), self.kind(), self.speed()].compactMap(\.self)
    }

    private func room(_ room: DiskRoom) -> Finding {
        guard room.total != DiskRoom.unlimited else {
            return Finding(
                .warning, "disk", self.directory, "its file system reports no size, so the node cannot see it fill",
                fix: "move the data directory to an ordinary disk")
        }
        let free = "\(room.free.megabytes) of \(room.total.megabytes) are free"
        if room.free < room.reserve {
            return Finding(
                .problem, "disk", self.directory, "\(free): below \(room.reserve.megabytes) new messages are rejected",
                fix: "free disk space, or move the data directory to a larger disk")
        }
        if room.free < room.thresholds.warning {
            return Finding(
                .warning, "disk", self.directory,
                "\(free); below \(room.reserve.megabytes) new messages will be rejected",
                fix: "free disk space soon")
        }
        return Finding(.fine, "disk", self.directory, free)
    }

    private func kind() -> Finding? {
        let fix = "put the data directory on a local disk"
        switch self.fileSystem {
        case "tmpfs", "ramfs":
            return Finding(
                .warning, "disk", self.directory,
                "it is in memory (tmpfs): a restart of the machine loses all messages",
                fix: fix)
        case "nfs", "nfs4", "cifs", "smb3", "smbfs":
            return Finding(
                .problem, "disk", self.directory,
                "it is on a network file system (NFS or SMB): locks and fsync are unreliable",
                fix: fix)
        case "overlay":
            return Finding(
                .warning, "disk", self.directory,
                "it is the writable layer of a container: removing the container loses all messages",
                fix: "mount a volume there")
        case let kind? where kind.hasPrefix("fuse") || kind == "9p" || kind == "virtiofs":
            return Finding(
                .warning, "disk", self.directory,
                "it is on \(kind): another program decides whether fsync reaches a disk",
                fix: fix)
        default: return nil
        }
    }

    /// The file system of the mount that the directory lies on, found by its device; nil where it is not listed.
    private var fileSystem: String? {
        var status = stat()
        guard unsafe stat(self.directory, &status) == 0,
            let bytes = (try? FileIO.read("/proc/self/mountinfo", limit: 4 << 20)).flatMap({ $0 })
        else { return nil }
        let device = UInt64(status.st_dev)
        let major = (device >> 8) & 0xFFF | (device >> 32) & ~0xFFF
        let minor = device & 0xFF | (device >> 12) & ~0xFF
        return Self.fileSystem(ofDevice: "\(major):\(minor)", in: String(decoding: bytes, as: UTF8.self))
    }

    /// proc(5): id parent major:minor root mount-point options [fields] - type source options.
    static func fileSystem(ofDevice device: String, in mountInfo: String) -> String? {
        for line in mountInfo.split(separator: "\n") {
            let fields = line.split(separator: " ")
            guard fields.count > 6, fields[2] == device, let dash = fields.firstIndex(of: "-"), dash + 1 < fields.count
            else { continue }
            return String(fields[dash + 1])
        }
        return nil
    }

    private func speed() -> Finding? {
        let path = self.directory + "/.doctor.\(getpid())"
        // One that a killed process left may lie there: in a container every daemon has the same number.
        let descriptor = unsafe open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else {
            // Another user's directory: said elsewhere.
            guard errno == ENOSPC || errno == EDQUOT || errno == EROFS || errno == EIO else { return nil }
            let reason = unsafe String(cString: strerror(errno))
            return Finding(.problem, "disk", self.directory, "cannot create a file: \(reason)", fix: "check the disk")
        }
        defer {
            close(descriptor)
            _ = unsafe unlink(path)
        }
        var times: [Duration] = []
        let block = [UInt8](repeating: 0, count: 4096)
        for _ in 0..<Self.tries {
            let begin = Instant.now()
            let written = unsafe block.withUnsafeBytes { unsafe write(descriptor, $0.baseAddress, $0.count) }
            guard written == block.count, fsync(descriptor) == 0 else {
                let reason = unsafe String(cString: strerror(errno))
                return Finding(
                    .problem, "disk", self.directory, "a write with fsync fails: \(reason)",
                    fix: "check the disk and dmesg")
            }
            times.append(.now() - begin)
        }
        times.sort()
        let median = times[times.count / 2]
        let worst = times[times.count - 1]
        let text =
            "a write with fsync takes \(Human.milliseconds(median.inSeconds * 1000)) "
            + "(the slowest of \(times.count) \(Human.milliseconds(worst.inSeconds * 1000)))"
        return median < Self.slow
            ? Finding(.fine, "disk", self.directory, text)
            : Finding(
                .warning, "disk", self.directory, "\(text), and every acknowledgement waits for one",
                fix: "use a faster disk, or one with a write cache that survives a power cut")
    }
}
