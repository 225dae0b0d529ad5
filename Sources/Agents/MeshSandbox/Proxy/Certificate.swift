internal import CLibcrypto
internal import MeshAPI
internal import MeshModels

/// An X.509 certificate with a new P-256 key, made with OpenSSL's libcrypto.
///
/// Unchecked: libcrypto lets many threads use objects that none of them changes.
@safe final class Certificate: @unchecked Sendable {
    private static let daySeconds = 86_400

    // Unsafe: this object owns both handles, and libcrypto copies or retains whatever else it is given.
    private let handle: OpaquePointer?
    private var key: OpaquePointer?

    /// An authority that has signed itself.
    static func authority() throws -> Certificate {
        try Certificate(
            named: "meshnode sandbox authority", signedBy: nil,
            extensions: [NID_basic_constraints: "critical,CA:TRUE,pathlen:0", NID_key_usage: "critical,keyCertSign"])
    }

    /// The hosts must be normalized, since libcrypto reads a comma as the start of another name.
    func issue(for hosts: [String]) throws -> Certificate {
        try Certificate(
            named: "meshnode sandbox proxy", signedBy: self,
            extensions: [
                NID_basic_constraints: "critical,CA:FALSE", NID_key_usage: "critical,digitalSignature",
                NID_ext_key_usage: "serverAuth", NID_authority_key_identifier: "keyid",
                NID_subject_alt_name: hosts.map { (IPNetwork($0) == nil ? "DNS:" : "IP:") + $0 }.joined(separator: ","),
            ])
    }

    private init(named name: String, signedBy authority: Certificate?, extensions: [Int32: String]) throws {
        unsafe self.handle = X509_new()
        let issuer = authority ?? self
        try Self.check(unsafe self.handle != nil)
        try self.generateKey()
        let subject = unsafe X509_get_subject_name(self.handle)
        try Self.check(unsafe X509_set_version(self.handle, Int(X509_VERSION_3)) == 1)
        try Self.check(unsafe ASN1_INTEGER_set(X509_get_serialNumber(self.handle), .random(in: 1 ... .max)) == 1)
        try Self.check(unsafe X509_NAME_add_entry_by_txt(subject, "CN", V_ASN1_UTF8STRING, name, -1, -1, 0) == 1)
        try Self.check(unsafe X509_set_issuer_name(self.handle, X509_get_subject_name(issuer.handle)) == 1)
        // A call takes at most a day.
        try Self.check(unsafe X509_gmtime_adj(X509_getm_notBefore(self.handle), -Self.daySeconds) != nil)
        try Self.check(unsafe X509_gmtime_adj(X509_getm_notAfter(self.handle), 2 * Self.daySeconds) != nil)
        try Self.check(unsafe X509_set_pubkey(self.handle, self.key) == 1)
        try self.add(NID_subject_key_identifier, "hash", from: issuer)
        for (id, value) in extensions { try self.add(id, value, from: issuer) }
        try Self.check(unsafe X509_sign(self.handle, issuer.key, EVP_sha256()) > 0)
    }

    deinit {
        unsafe X509_free(self.handle)
        unsafe EVP_PKEY_free(self.key)
    }

    /// In DER.
    var bytes: [UInt8] { unsafe Self.encoded { unsafe i2d_X509(self.handle, &$0) } }
    var keyBytes: [UInt8] { unsafe Self.encoded { unsafe i2d_PrivateKey(self.key, &$0) } }

    private func generateKey() throws {
        let context = unsafe EVP_PKEY_CTX_new_from_name(nil, "EC", nil)
        defer { unsafe EVP_PKEY_CTX_free(context) }
        try Self.check(unsafe EVP_PKEY_keygen_init(context) == 1)
        try Self.check(unsafe EVP_PKEY_CTX_set_group_name(context, "P-256") == 1)
        try Self.check(unsafe EVP_PKEY_generate(context, &self.key) == 1)
    }

    private func add(_ id: Int32, _ value: String, from issuer: Certificate) throws {
        var context = unsafe X509V3_CTX()
        unsafe X509V3_set_ctx(&context, issuer.handle, self.handle, nil, nil, 0)
        let made = unsafe X509V3_EXT_nconf_nid(nil, &context, id, value)
        defer { unsafe X509_EXTENSION_free(made) }
        try Self.check(unsafe made != nil && X509_add_ext(self.handle, made, -1) == 1)
    }

    /// `encode` allocates the bytes, and returns their number.
    private static func encoded(by encode: (inout UnsafeMutablePointer<UInt8>?) -> Int32) -> [UInt8] {
        var start: UnsafeMutablePointer<UInt8>? = nil
        let count = unsafe max(0, Int(encode(&start)))
        defer { unsafe CRYPTO_free(start, nil, 0) }
        return unsafe Array(UnsafeBufferPointer(start: start, count: count))
    }

    private static func check(_ hasSucceeded: Bool) throws {
        guard !hasSucceeded else { return }
        defer { ERR_clear_error() }
        let code = String(ERR_get_error(), radix: 16)
        throw AgentError(.toolUnavailable, "libcrypto cannot make the sandbox's certificate: error \(code)")
    }
}
