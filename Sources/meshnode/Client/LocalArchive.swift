internal import FoundationEssentials
internal import MeshAPI
internal import MeshWorkspaces
internal import Synchronization

/// A directory's content or one file, as a tar archive that is produced piece by piece. It follows no link inside.
final class LocalArchive: Sendable {
    private struct Member: Sendable {
        var path: WorkPath
        var header: TarHeader

        /// Its path in the archive.
        var name: WorkPath { WorkPath(self.header.path) ?? self.path }
    }

    private struct Position {
        var next = 0
        var omitted: Set<WorkPath> = []
        var open: (file: LocalDirectory.File, size: Int, left: Int)?
        var error: (any Error)?
    }

    private static let pieceBytes = 1 << 20

    /// The local directory that the members' names are relative to.
    let directory: String
    let isOfDirectory: Bool
    private let top: LocalDirectory
    private let members: [Member]
    private let position = Mutex(Position())

    /// Why `next` has failed.
    var failure: (any Error)? { self.position.withLock { $0.error } }

    init(of given: String) throws {
        let url = URL(filePath: given).absoluteURL.resolvingSymlinksInPath()
        var isDirectory = false
        guard FileManager.default.fileExists(atPath: url.path, isDirectory: &isDirectory) else {
            throw CommandFailure("there is no file or directory \(given)", status: .usage)
        }
        self.isOfDirectory = isDirectory
        self.directory = isDirectory ? url.path : URL(filePath: given).absoluteURL.deletingLastPathComponent().path
        self.top = try LocalDirectory(at: isDirectory ? url.path : url.deletingLastPathComponent().path)
        var members = [Member]()
        var pending = [WorkPath?.none]
        var bytes = 0
        while let parent = pending.popLast() {
            let directory = try self.top.directory(parent)
            for (raw, status) in try directory.list().sorted(by: { $0.name.lexicographicallyPrecedes($1.name) })
            where isDirectory || raw == Array(url.lastPathComponent.utf8) {
                let shown = (parent.map { $0.text + "/" } ?? "") + String(decoding: raw, as: UTF8.self)
                guard let path = String(validating: raw, as: UTF8.self).flatMap({ WorkPath($0) })?.below(parent) else {
                    throw CommandFailure(
                        "a workspace cannot have the path \(shown.debugDescription)",
                        hint:
                            "a path is UTF-8 of up to \(WorkPath.bytesMax) bytes without control characters; rename it",
                        status: .usage)
                }
                let kind: TarHeader.Kind
                switch status.kind {
                case .file:
                    if isDirectory, try LocalSecrets.leavesOut(path, in: url.path) { continue }
                    kind = .file(size: status.size)
                    bytes += status.size
                case .directory: kind = .directory
                case .link: kind = .link(to: try directory.target(of: path.name) ?? "")
                case .special:
                    warn(printable("\(shown) is a socket, a pipe or a device, and is left out"))
                    continue
                }
                if path.text == ".git", kind != .directory, isDirectory {
                    warn(
                        "this is a git worktree or submodule, so git will not find its repository; put a clone instead")
                }
                if kind == .directory { pending.append(path) }
                // A file that was named by a link keeps that name.
                let name = isDirectory ? path.text : URL(filePath: given).lastPathComponent
                let header = TarHeader(path: name, kind: kind, mode: status.mode, modified: status.modified)
                members.append(Member(path: path, header: header))
            }
            guard WorkspaceLimits.admit(count: members.count, bytes: bytes) else {
                throw CommandFailure(
                    "\(given) has more than \(WorkspaceLimits.text)",
                    hint: "put a copy without build output and installed packages, such as a fresh clone",
                    status: .usage)
            }
        }
        self.members = members
    }

    /// Reads all members. Their times are in nanoseconds since 1970.
    func versions() throws -> [(path: WorkPath, version: FileVersion, modified: Int)] {
        try self.members.map { member in
            let parent = try self.top.directory(member.path.parent)
            guard let status = parent.status(of: member.path.name) else {
                throw CommandFailure("\(member.path) was removed while it was being read", hint: "nothing was stored")
            }
            return (member.name, try FileVersion(of: member.path.name, status, in: parent), member.header.modified)
        }
    }

    /// Call it before `next`.
    func omit(_ paths: [WorkPath]) { self.position.withLock { $0.omitted = Set(paths) } }

    /// Nil after the last piece.
    func next() throws -> [UInt8]? {
        try self.position.withLock { position in
            guard position.next <= self.members.count else { return nil }
            var bytes: [UInt8] = []
            do {
                while bytes.count < Self.pieceBytes, position.next <= self.members.count {
                    if let (file, size, left) = position.open {
                        let count = min(left, Self.pieceBytes)
                        bytes += try file.read(count) + (count == left ? TarHeader.padding(after: size) : [])
                        position.open = count == left ? nil : (file, size, left - count)
                        continue
                    }
                    let member = self.members.dropFirst(position.next).first
                    position.next += 1
                    if let name = member?.name, position.omitted.contains(name) { continue }
                    bytes += member?.header.bytes ?? TarHeader.archiveEnd
                    if let path = member?.path, case .file(let size) = member?.header.kind {
                        position.open = (try self.top.directory(path.parent).open(path.name), size, size)
                    }
                }
            } catch {
                position.error = error
                throw error
            }
            return bytes
        }
    }
}
