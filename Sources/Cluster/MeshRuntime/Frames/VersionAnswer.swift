internal import MeshCore
internal import MeshPlacement

/// Body of the `answer` frame to `QueryFrame.version`.
struct VersionAnswer: Sendable {
    /// The version of log entries that the mesh writes, as far as the sender knows.
    var version: UInt16
    /// Names of members that keep it from being raised.
    var outdated: [String]

    func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(9 as UInt8)
        writer.write(self.version)
        let names = self.outdated.prefix(Int(UInt8.max))
        writer.write(UInt8(names.count))
        for name in names { writer.write(shortText: clipped(name, toBytes: AdmittedMember.textBytesMax)) }
        return writer.bytes
    }
}

extension VersionAnswer {
    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        guard try reader.read(UInt8.self) == 9 else { throw WireError(.unknownKind, at: 0) }
        self.version = try reader.read()
        self.outdated = []
        for _ in 0..<(try reader.read(UInt8.self)) { self.outdated.append(try reader.shortText()) }
        try reader.end()
    }
}
