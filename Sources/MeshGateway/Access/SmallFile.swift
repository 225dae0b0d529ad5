internal import Glibc
internal import MeshCore

/// Reads a certificate, a key or a JWKS.
func smallFile(at path: String, bytesMax: Int) throws(MeshError) -> [UInt8] {
    func failure() -> MeshError {
        // The text is static, or belongs to this thread.
        MeshError(.invalidArgument, "cannot read \(path): \(unsafe String(cString: strerror(errno)))")
    }
    // The path and the buffer are valid during each call.
    let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else { throw failure() }
    defer { close(descriptor) }
    var bytes = [UInt8]()
    var chunk = [UInt8](repeating: 0, count: 8 << 10)
    while case let count = unsafe read(descriptor, &chunk, 8 << 10), count != 0 {
        guard count > 0 else { throw failure() }
        bytes += chunk[..<count]
        guard bytes.count <= bytesMax else { throw MeshError(.tooLarge, "\(path) has more than \(bytesMax) bytes") }
    }
    return bytes
}
