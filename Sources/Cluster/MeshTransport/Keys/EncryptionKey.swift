internal import CSodium
public import MeshCore

/// Encrypts values that the mesh stores (XChaCha20-Poly1305). Each mesh key has one, which cannot read its traffic and
/// so may be kept when the mesh key is removed.
public struct EncryptionKey: Sendable {
    /// The encoded size of a key: its id and its secret.
    public static let encodedBytes = 36

    private static let nonceBytes = 24
    private static let tagBytes = 16

    public let id: KeyID
    private let secret: SecretBytes

    public init(of key: MeshKey) { (self.id, self.secret) = (key.id, MeshKey.derive(4, from: key.secret)) }

    private init(id: KeyID, secret: SecretBytes) { (self.id, self.secret) = (id, secret) }

    /// Reads what `encoded` gives for any number of keys.
    public static func list(in bytes: [UInt8]) -> [EncryptionKey] {
        stride(from: 0, through: bytes.count - self.encodedBytes, by: self.encodedBytes).compactMap { start in
            let entry = Array(bytes[start..<start + self.encodedBytes])
            return self.id(of: entry).map { EncryptionKey(id: $0, secret: SecretBytes(copying: Array(entry[4...]))) }
        }
    }

    public var encoded: [UInt8] { self.header + self.secret.exposed() }

    /// The key that has encrypted a value.
    public static func id(of encrypted: [UInt8]) -> KeyID? {
        encrypted.count < 4 ? nil : KeyID(encrypted.prefix(4).reduce(0) { $0 << 8 | UInt32($1) })
    }

    /// The key's id, the nonce and the ciphertext. The nonce is a keyed hash of the value, so that a repeated request
    /// stores the same bytes.
    public func encrypt(_ value: [UInt8]) -> [UInt8] {
        let nonce = Blake2b.tag(value, key: MeshKey.derive(1, from: self.secret)) + [UInt8](repeating: 0, count: 8)
        var box = [UInt8](repeating: 0, count: value.count + Self.tagBytes)
        // The box has room for the value and the tag, and the nonce and the key have the cipher's sizes.
        unsafe MeshKey.derive(2, from: self.secret).withUnsafeBytes {
            _ = unsafe crypto_aead_xchacha20poly1305_ietf_encrypt(
                &box, nil, value, UInt64(value.count), nil, 0, nil, nonce, $0)
        }
        return self.header + nonce + box
    }

    /// Nil if another key has encrypted it, or if it was changed.
    public func open(_ encrypted: [UInt8]) -> [UInt8]? {
        let nonce = Array(encrypted.dropFirst(4).prefix(Self.nonceBytes))
        let box = Array(encrypted.dropFirst(28))
        guard box.count >= Self.tagBytes else { return nil }
        var value = [UInt8](repeating: 0, count: box.count - Self.tagBytes)
        // The value has room for the box without its tag.
        let status = unsafe MeshKey.derive(2, from: self.secret).withUnsafeBytes {
            unsafe crypto_aead_xchacha20poly1305_ietf_decrypt(
                &value, nil, nil, box, UInt64(box.count), nil, 0, nonce, $0)
        }
        return status == 0 ? value : nil
    }

    private var header: [UInt8] { [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: self.id.value >> $0) } }
}

extension MeshKeys {
    /// The primary key's comes first.
    public var encryption: [EncryptionKey] { self.ring.byUse.compactMap { self.key($0).map(EncryptionKey.init(of:)) } }
}

extension MeshNetwork {
    public var encryptionKeys: [EncryptionKey] { self.keys.encryption }
}
