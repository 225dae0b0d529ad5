internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshTransport

/// The keys that an operator has kept beside a backup. They decrypt its stored credentials, and admit no node.
struct KeptKeys {
    let all: [EncryptionKey]

    /// - Parameter path: a file with a join token, or a directory with a node's `mesh.token` and `sealing.keys`.
    init(at path: String?, of cluster: ClusterID) throws {
        guard let path else {
            self.all = []
            return
        }
        let hint = "give --keys a join token of the backup's mesh, or a directory with its mesh.token and sealing.keys"
        let isDirectory = FileManager.default.fileExists(atPath: path + "/.")
        let file = isDirectory ? path + "/mesh.token" : path
        guard let bytes = try FileIO.read(file, limit: 64 << 10) else {
            throw MeshError(.notFound, "there is no file \(file)", hint: hint)
        }
        let text = String(decoding: bytes, as: UTF8.self).filter { !$0.isWhitespace }
        let token = try MeshToken(checking: text, from: file)
        guard token.mesh.cluster == cluster else {
            throw MeshError(.invalidArgument, "\(file) holds the token of another mesh than \(cluster)", hint: hint)
        }
        self.all = try token.keys.encryption + (isDirectory ? DataDirectory(existing: path).retiredKeys() : [])
    }

    func canOpen(_ sealed: String) -> Bool {
        guard let bytes = Base64.decode(sealed) else { return false }
        return self.all.contains { $0.id == EncryptionKey.id(of: bytes) && $0.open(bytes) != nil }
    }
}
