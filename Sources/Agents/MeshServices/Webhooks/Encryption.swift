package import MeshAPI
internal import MeshCore
internal import MeshJournal

/// How runs reach the service of their node that encrypts stored credentials.
package enum Encryption {
    /// The first byte of a request. An empty answer is a failure.
    package enum Request: UInt8 { case encrypt, open, keys, openCurrent }

    package static let service = "sealing"

    /// The value's JSON, encrypted and in base64.
    package static func seal(_ value: some Encodable, in mesh: any MeshClient) async throws -> String {
        let sealed = try await self.ask(.encrypt, JSON.encode(value), in: mesh)
        guard !sealed.isEmpty else { throw MeshError(.unavailable, "this node has no key to encrypt with") }
        return Base64.encode(sealed)
    }

    /// Empty unless a key of the keyring opens the bytes. Anyone may have made them, also with a key that was removed.
    package static func open(_ sealed: [UInt8], in mesh: any MeshClient) async throws -> [UInt8] {
        try await self.ask(.openCurrent, sealed, in: mesh)
    }

    /// Opens what `seal` has returned. Empty unless a reachable member has its key.
    package static func open(stored sealed: String, in mesh: any MeshClient) async throws -> [UInt8] {
        try await self.ask(.open, Base64.decode(sealed) ?? [], in: mesh)
    }

    private static func ask(_ request: Request, _ value: [UInt8], in mesh: any MeshClient) async throws
        -> [UInt8]
    {
        try await mesh.request([request.rawValue] + value, of: self.service, on: mesh.localNode, timeout: .seconds(10))
    }
}

extension RunWebhook {
    /// A URL can be a credential too.
    private struct Target: Codable {
        var url: String
        /// Sorted, so that equal webhooks have equal bytes.
        var headers: JSONValue

        private enum CodingKeys: String, CodingKey { case url, headers }
    }

    /// The form in which a run stores it.
    func encrypted(in mesh: any PartitionedMesh) async throws -> RunWebhook {
        let target = Target(url: self.url, headers: .object(self.headers.mapValues(JSONValue.string)))
        var stored = RunWebhook(id: self.id, url: "", headers: [:], format: self.format)
        stored.encrypted = try await Encryption.seal(target, in: mesh)
        return stored
    }

    /// A stored webhook without `encrypted` has its URL and its headers in clear text.
    func opened(in mesh: any PartitionedMesh) async throws -> RunWebhook {
        guard let encrypted = self.encrypted else { return self }
        let bytes = try await Encryption.open(stored: encrypted, in: mesh)
        guard let target = try? JSON.decode(Target.self, from: bytes) else {
            throw MeshError(
                .unavailable, "no reachable member has the key of the push configuration '\(self.id)'",
                hint: "if the mesh was restored from a backup, delete the configuration or set it again")
        }
        let headers = (target.headers.object?.dictionary ?? [:]).mapValues(\.text)
        return RunWebhook(id: self.id, url: target.url, headers: headers, format: self.format)
    }
}
