internal import CLibcrypto
internal import FoundationEssentials
internal import MeshAPI

/// A public key of an issuer (RFC 7517), which checks signatures (RFC 7518) with OpenSSL's libcrypto.
///
/// Unchecked: libcrypto lets many threads use a key that none of them changes.
@safe final class SigningKey: @unchecked Sendable {
    private struct Curve {
        var algorithm: String
        var oid: [UInt8]
        var coordinateBytes: Int
    }

    private static let curves = [
        "P-256": Curve(algorithm: "ES256", oid: [0x2A, 0x86, 0x48, 0xCE, 0x3D, 3, 1, 7], coordinateBytes: 32),
        "P-384": Curve(algorithm: "ES384", oid: [0x2B, 0x81, 4, 0, 0x22], coordinateBytes: 48),
        "P-521": Curve(algorithm: "ES512", oid: [0x2B, 0x81, 4, 0, 0x23], coordinateBytes: 66),
    ]
    private static let rsaOID: [UInt8] = [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 1]
    private static let ellipticOID: [UInt8] = [0x2A, 0x86, 0x48, 0xCE, 0x3D, 2, 1]
    private static let ed25519OID: [UInt8] = [0x2B, 0x65, 0x70]
    private static let rsaBitsMin: Int32 = 2_048

    let id: String?
    /// The key decides them, so that a token cannot choose how it is checked. None is symmetric.
    let algorithms: [String]
    private let curve: Curve?
    // Unsafe: this object owns the handle, and libcrypto keeps no other pointer that it is given.
    private let handle: OpaquePointer

    /// Nil unless the key is valid, is for signatures, and has a known type.
    init?(jwk: JSONValue) {
        func field(_ name: String) -> [UInt8] { jwk[name]?.string.flatMap(Self.bytes(base64URL:)) ?? [] }
        let type = jwk["kty"]?.string
        let curveName = jwk["crv"]?.string ?? ""
        let curve = type == "EC" ? Self.curves[curveName] : nil
        let (possible, identifier, bits): ([String], [UInt8], [UInt8])
        if let curve {
            let point = [field("x"), field("y")].map {
                [UInt8](repeating: 0, count: max(0, curve.coordinateBytes - $0.count)) + $0
            }
            possible = [curve.algorithm]
            identifier = DER.oid(Self.ellipticOID) + DER.oid(curve.oid)
            bits = [4] + point.joined()
        } else if type == "RSA" {
            possible = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"]
            (identifier, bits) = (DER.oid(Self.rsaOID) + DER.null, DER.integers(field("n"), field("e")))
        } else if type == "OKP", curveName == "Ed25519" {
            possible = ["EdDSA"]
            identifier = DER.oid(Self.ed25519OID)
            bits = field("x")
        } else {
            return nil
        }
        guard jwk["use"]?.string ?? "sig" == "sig",
            let handle = unsafe Self.load(DER.publicKey(identifier, bits), bitsMin: type == "RSA" ? Self.rsaBitsMin : 0)
        else { return nil }
        self.id = jwk["kid"]?.string
        self.curve = curve
        self.algorithms = possible.filter { jwk["alg"]?.string ?? $0 == $0 }
        unsafe self.handle = handle
    }

    deinit { unsafe EVP_PKEY_free(self.handle) }

    func hasSigned(_ message: [UInt8], with algorithm: String, as signature: [UInt8]) -> Bool {
        guard self.algorithms.contains(algorithm) else { return false }
        var signature = signature
        if let size = self.curve?.coordinateBytes {
            guard signature.count == 2 * size else { return false }
            signature = DER.integers(Array(signature[..<size]), Array(signature[size...]))
        }
        guard let context = unsafe EVP_MD_CTX_new() else { return false }
        defer {
            unsafe EVP_MD_CTX_free(context)
            ERR_clear_error()
        }
        var settings: OpaquePointer? = nil
        let digest = unsafe algorithm == "EdDSA" ? nil : EVP_get_digestbyname("SHA" + algorithm.suffix(3))
        guard unsafe EVP_DigestVerifyInit(context, &settings, digest, nil, self.handle) == 1 else { return false }
        if algorithm.hasPrefix("PS") {
            guard unsafe EVP_PKEY_CTX_set_rsa_padding(settings, RSA_PKCS1_PSS_PADDING) > 0,
                unsafe EVP_PKEY_CTX_set_rsa_pss_saltlen(settings, RSA_PSS_SALTLEN_DIGEST) > 0
            else { return false }
        }
        return unsafe EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
    }

    static func bytes(base64URL text: some StringProtocol) -> [UInt8]? {
        let plain = String(text).replacing("-", with: "+").replacing("_", with: "/")
        return Data(base64Encoded: plain + String(repeating: "=", count: -plain.utf8.count & 3)).map(Array.init)
    }

    private static func load(_ encoded: [UInt8], bitsMin: Int32) -> OpaquePointer? {
        defer { ERR_clear_error() }
        let key = unsafe encoded.withUnsafeBufferPointer { buffer in
            var cursor = buffer.baseAddress
            return unsafe d2i_PUBKEY(nil, &cursor, buffer.count)
        }
        guard let key = unsafe key else { return nil }
        let context = unsafe EVP_PKEY_CTX_new(key, nil)
        defer { unsafe EVP_PKEY_CTX_free(context) }
        guard unsafe context != nil, unsafe EVP_PKEY_get_bits(key) >= bitsMin,
            unsafe EVP_PKEY_public_check(context) == 1
        else {
            unsafe EVP_PKEY_free(key)
            return nil
        }
        return unsafe key
    }
}

/// The encoding in which libcrypto reads keys and ECDSA signatures (X.690).
private enum DER {
    static let null: [UInt8] = [0x05, 0]

    static func oid(_ bytes: [UInt8]) -> [UInt8] { self.element(0x06, bytes) }

    /// A sequence of unsigned big-endian numbers.
    static func integers(_ numbers: [UInt8]...) -> [UInt8] {
        let elements = numbers.flatMap { number in
            let digits = Array(number.drop { $0 == 0 })
            return self.element(0x02, digits.first ?? 0x80 < 0x80 ? digits : [0] + digits)
        }
        return self.element(0x30, elements)
    }

    /// A SubjectPublicKeyInfo of RFC 5280.
    static func publicKey(_ identifier: [UInt8], _ bits: [UInt8]) -> [UInt8] {
        self.element(0x30, self.element(0x30, identifier) + self.element(0x03, [0] + bits))
    }

    private static func element(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] {
        guard content.count >= 0x80 else { return [tag, UInt8(content.count)] + content }
        let length = [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: content.count >> $0) }.drop { $0 == 0 }
        return [tag, 0x80 | UInt8(length.count)] + Array(length) + content
    }
}
