internal import CLibcrypto
internal import NIOPosix
internal import SystemPackage

/// A running SHA-256. It comes from libcrypto, which unlike libsodium uses the CPU's instructions.
///
/// It is `@unchecked` because its one owner awaits each call before it makes the next.
@safe final class FileDigest: @unchecked Sendable {
    private static let bytesPerRead = 1 << 20

    // Unsafe: this object owns the context, and libcrypto keeps no pointer to the arrays that it is given.
    private let context: OpaquePointer? = unsafe EVP_MD_CTX_new()
    private(set) var size = 0

    init() throws {
        precondition(unsafe self.context != nil, "libcrypto is out of memory")
        try Self.check(unsafe EVP_DigestInit_ex(self.context, EVP_sha256(), nil))
    }

    deinit { unsafe EVP_MD_CTX_free(self.context) }

    static func sha256(of path: String) async throws -> String {
        do {
            let file = try FileDescriptor.open(FilePath(path), .readOnly, options: .closeOnExec)
            defer { try? file.close() }
            let digest = try FileDigest()
            try await digest.add(restOf: file)
            return try digest.finish()
        } catch let error as Errno {
            throw ReplicaFailure("cannot read \(path): \(error)")
        }
    }

    func add(_ bytes: [UInt8]) throws {
        try Self.check(unsafe EVP_DigestUpdate(self.context, bytes, bytes.count))
        self.size += bytes.count
    }

    func add(restOf file: FileDescriptor) async throws {
        var before: Int
        repeat {
            try Task.checkCancellation()
            before = self.size
            try await NIOThreadPool.singleton.runIfActive {
                try self.add(file.bytes(at: self.size, countMax: Self.bytesPerRead))
            }
        } while self.size > before
    }

    func finish() throws -> String {
        var digest = [UInt8](repeating: 0, count: 32)
        try Self.check(unsafe EVP_DigestFinal_ex(self.context, &digest, nil))
        return digest.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    private static func check(_ status: Int32) throws {
        guard status != 1 else { return }
        throw ReplicaFailure("libcrypto cannot compute SHA-256; enable OpenSSL's default provider on that node")
    }
}

extension FileDescriptor {
    /// Empty at the end of the file. Blocks.
    func bytes(at offset: Int, countMax: Int) throws -> [UInt8] {
        // Unsafe: the buffer lasts for the call, and the array gets only the bytes that were read.
        try unsafe [UInt8](unsafeUninitializedCapacity: countMax) { buffer, count in
            let room = unsafe UnsafeMutableRawBufferPointer(start: buffer.baseAddress, count: countMax)
            count = try unsafe self.read(fromAbsoluteOffset: Int64(offset), into: room)
        }
    }
}
