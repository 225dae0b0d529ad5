internal import MeshAPI
internal import MeshServices

/// Claims that a node gives a client to keep. The mesh's key encrypts them, so any node can read them and nobody can change them.
protocol SealedClaims: Codable, Sendable {
    /// Begins their text. It is encrypted too, so that nothing else that the mesh has encrypted passes for them.
    static var prefix: String { get }
}

extension SealedClaims {
    /// It is safe in a header and in a URL.
    func sealed(in mesh: any MeshClient) async throws -> String {
        let text = try await Encryption.seal([Self.prefix: self], in: mesh)
        return Self.prefix + text.replacing("+", with: "-").replacing("/", with: "_").replacing("=", with: "")
    }

    /// Nil if this mesh has not sealed the text, or no longer has the key.
    static func opening(_ text: some StringProtocol, in mesh: any MeshClient) async throws -> Self? {
        guard text.hasPrefix(self.prefix),
            let sealed = SigningKey.bytes(base64URL: String(text).dropFirst(self.prefix.count))
        else { return nil }
        let bytes = try await Encryption.open(sealed, in: mesh)
        return (try? JSON.decode([String: Self].self, from: bytes))?[self.prefix]
    }
}
