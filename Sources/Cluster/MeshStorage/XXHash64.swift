internal import CXXHash

/// XXH64 (Collet): not for secrets, against bytes that changed or came from another place.
///
/// RocksDB guards its blocks with checksums of 32 bits, which say that a block is what was written, not that it is the block
/// that was asked for. Ours cover where a record belongs as well.
public func xxHash64(_ bytes: RawSpan, seed: UInt64 = 0) -> UInt64 {
    // The library reads the given length, and only during the call.
    unsafe bytes.withUnsafeBytes { unsafe XXH64($0.baseAddress, $0.count, seed) }
}
