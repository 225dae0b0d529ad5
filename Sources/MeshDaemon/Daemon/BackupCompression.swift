internal import CLZ4Frame

// A backup file is one frame of LZ4's standard format, so `lz4 -d` turns it into an uncompressed backup.
// `unsafe`: each context has one owner, and the library uses the buffers only during a call and is told their lengths.

/// Compresses a stream piece by piece.
@safe package final class BackupCompressor {
    private var context: OpaquePointer?
    private var preferences = LZ4F_preferences_t()
    private var hasBegun = false

    package init() throws {
        _ = try checked(unsafe LZ4F_createCompressionContext(&self.context, UInt32(LZ4F_VERSION)))
        self.preferences.frameInfo.blockSizeID = LZ4F_max256KB
        self.preferences.frameInfo.contentChecksumFlag = LZ4F_contentChecksumEnabled
        // A flipped bit in the offset of a match may leave the content as it is, but shows that the medium is failing.
        self.preferences.frameInfo.blockChecksumFlag = LZ4F_blockChecksumEnabled
    }

    deinit { unsafe LZ4F_freeCompressionContext(self.context) }

    /// Nil ends the frame.
    package func compress(_ bytes: [UInt8]?) throws -> [UInt8] {
        let capacity = Int(LZ4F_HEADER_SIZE_MAX) + (unsafe LZ4F_compressBound(bytes?.count ?? 0, &self.preferences))
        return unsafe try [UInt8](unsafeUninitializedCapacity: capacity) { buffer, count in
            guard let start = buffer.baseAddress else { return }
            if !exchange(&self.hasBegun, with: true) {
                count = try checked(unsafe LZ4F_compressBegin(self.context, start, capacity, &self.preferences))
            }
            if let bytes {
                count += try checked(
                    unsafe LZ4F_compressUpdate(self.context, start + count, capacity - count, bytes, bytes.count, nil))
            } else {
                count += try checked(unsafe LZ4F_compressEnd(self.context, start + count, capacity - count, nil))
            }
        }
    }
}

/// Reads a stream that `BackupCompressor` or the program `lz4` has written.
@safe final class BackupDecompressor {
    static let magic: [UInt8] = [0x04, 0x22, 0x4D, 0x18]
    private static let readBytes = 256 << 10

    private let source: (Int) throws -> [UInt8]
    private var context: OpaquePointer?
    /// What was read from the source, and is not decompressed yet.
    private var input: ArraySlice<UInt8>
    private var isAtFrameEnd = false

    /// - Parameter start: what was read from the source before.
    init(start: [UInt8], source: @escaping (Int) throws -> [UInt8]) throws {
        self.input = start[...]
        self.source = source
        _ = try checked(unsafe LZ4F_createDecompressionContext(&self.context, UInt32(LZ4F_VERSION)))
    }

    deinit { _ = unsafe LZ4F_freeDecompressionContext(self.context) }

    /// Fewer bytes only at the end.
    func read(_ wanted: Int) throws -> [UInt8] {
        unsafe try [UInt8](unsafeUninitializedCapacity: wanted) { buffer, count in
            while count < wanted, let start = buffer.baseAddress {
                if self.input.isEmpty { self.input = try self.source(Self.readBytes)[...] }
                if self.input.isEmpty, self.isAtFrameEnd { return }
                var written = wanted - count
                var used = self.input.count
                let awaited = unsafe self.input.withUnsafeBytes {
                    unsafe LZ4F_decompress(self.context, start + count, &written, $0.baseAddress, &used, nil)
                }
                self.isAtFrameEnd = try checked(awaited) == 0
                guard written + used > 0 else { throw BackupDamage(what: "it is truncated") }
                self.input = self.input.dropFirst(used)
                count += written
            }
        }
    }
}

struct BackupDamage: Error {
    var what: String
}

private func checked(_ result: Int) throws -> Int {
    guard LZ4F_isError(result) == 0 else { throw BackupDamage(what: "its compressed data is corrupt") }
    return result
}
