internal import MeshCore

/// Body of the `answer` frame to `QueryFrame.version`.
struct VersionAnswer: Sendable {
    /// The version of log entries that the mesh writes, as far as the sender knows.
    var version: UInt16

    func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(9 as UInt8)
        writer.write(self.version)
        // The length of a list, which is always empty.
        writer.write(0 as UInt8)
        return writer.bytes
    }
}

extension VersionAnswer {
    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        guard try reader.read(UInt8.self) == 9 else { throw WireError(.unknownKind, at: 0) }
        self.version = try reader.read()
        guard try reader.read(UInt8.self) == 0 else { throw WireError(.invalidValue, at: 3) }
        try reader.end()
    }
}
