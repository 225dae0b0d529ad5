internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshDaemon
internal import NIOCore

/// The files of one node of a dev mesh.
struct DevNode: Sendable, Hashable {
    static let names = ["alpha", "beta", "gamma", "delta", "epsilon", "zeta", "eta", "theta", "iota"]

    let name: String
    /// Its data directory.
    let directory: String

    /// All nodes that a mesh with this data directory can have.
    static func all(in data: String) -> [DevNode] { self.names.map { DevNode(name: $0, directory: data + "/" + $0) } }

    /// Its standard output and standard error.
    var log: String { self.directory + ".log" }

    /// It has been in the mesh before.
    var isMember: Bool { FileManager.default.fileExists(atPath: self.directory + "/members") }

    /// What it bound at its latest start.
    var addresses: Addresses? {
        guard let bytes = try? FileIO.read(self.directory + "/addresses.json", limit: 64 << 10) else { return nil }
        return try? JSON.decode(from: bytes)
    }

    /// Where the other nodes last knew it. A node removes its own record as it starts, so this keeps a copy.
    @discardableResult func rememberBind() -> String? {
        let file = self.directory + ".bind"
        guard let bind = self.addresses?.bind else {
            return (try? FileIO.read(file, limit: 256)).map { String(decoding: $0, as: UTF8.self) }
        }
        try? bind.write(toFile: file, atomically: true, encoding: .utf8)
        return bind
    }

    /// Its socket accepts connections. The file alone says nothing, because a killed node leaves it behind.
    var isListening: Bool {
        guard let address = try? SocketAddress(unixDomainSocketPath: self.directory + "/api.sock") else { return false }
        let descriptor = socket(
            AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue), 0)
        defer { close(descriptor) }
        // The pointer is valid for the length of the closure.
        return unsafe address.withSockAddr { unsafe connect(descriptor, $0, socklen_t($1)) == 0 || errno == EAGAIN }
    }

    /// The last lines of its log.
    var logTail: String {
        let text = String(
            decoding: FileManager.default.contents(atPath: self.log)?.suffix(4096) ?? Data(), as: UTF8.self)
        return text.split(separator: "\n").suffix(5).map { printable(String($0)) }.joined(separator: "\n  ")
    }
}
