internal import CLibcrypto
internal import MeshCore

/// SHA-1 from libcrypto, since libsodium lacks it. It names objects for git, and protects nothing.
@safe final class SHA1 {
    // Unsafe: this object owns the context, and libcrypto keeps no pointer to the arrays that it is given.
    private let context: OpaquePointer? = unsafe EVP_MD_CTX_new()

    init() throws(MeshError) {
        precondition(unsafe self.context != nil, "libcrypto is out of memory")
        try Self.check(unsafe EVP_DigestInit_ex(self.context, EVP_sha1(), nil))
    }

    deinit { unsafe EVP_MD_CTX_free(self.context) }

    func add(_ bytes: [UInt8]) throws(MeshError) {
        try Self.check(unsafe EVP_DigestUpdate(self.context, bytes, bytes.count))
    }

    func finish() throws(MeshError) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: 20)
        try Self.check(unsafe EVP_DigestFinal_ex(self.context, &digest, nil))
        return digest
    }

    private static func check(_ status: Int32) throws(MeshError) {
        guard status != 1 else { return }
        throw MeshError(
            .unavailable, "libcrypto cannot compute SHA-1, which git needs for a binary patch",
            hint: "enable OpenSSL's default provider on this node")
    }
}
