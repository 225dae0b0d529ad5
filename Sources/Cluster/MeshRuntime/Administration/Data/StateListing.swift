internal import MeshAPI
internal import MeshCore
internal import MeshRaft

/// States on their way from a leader to the node that was asked.
struct StateListing: Sendable {
    var actors: [ListedState]
    /// The path up to which it is complete; nil if no actor follows.
    var end: String?

    // End, u32 count, each: path, version u64, version of the code, state.
    func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(text: self.end ?? "")
        writer.write(UInt32(self.actors.count))
        for actor in self.actors {
            writer.write(actor.path)
            writer.write(actor.version)
            writer.write(bytes: actor.codeVersion)
            writer.write(bytes: actor.state)
        }
        return writer.bytes
    }
}

extension StateListing {
    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        let end = try reader.text(limit: ActorPath.bytesMax)
        self.init(actors: [], end: end.isEmpty ? nil : end)
        for _ in 0..<(try reader.read(UInt32.self)) {
            self.actors.append(
                ListedState(
                    path: try reader.actorPath(), version: try reader.read(),
                    codeVersion: try reader.bytes(limit: bytes.count), state: try reader.bytes(limit: bytes.count)))
        }
        try reader.end()
    }
}

extension ListedState {
    private static let codeVersionBytesMax = 4_096

    /// The keys of `values` are those of the state.
    init(path: ActorPath, version: UInt64, values: [StorageEntry]) {
        self.init(path: path, version: version, codeVersion: Array("null".utf8), state: [UInt8(ascii: "{")])
        for entry in values {
            guard !entry.key.elementsEqual(StatePatch.codeVersionKey.utf8) else {
                let isName = entry.value.first == UInt8(ascii: "\"") && entry.value.count <= Self.codeVersionBytesMax
                if isName, isJSON(entry.value) { self.codeVersion = entry.value }
                continue
            }
            if self.state.count > 1 { self.state.append(UInt8(ascii: ",")) }
            let (key, isValid) = (String(decoding: entry.key, as: UTF8.self), isJSON(entry.value))
            self.state += JSON.encode(isValid ? key : key + "_base64")
            self.state.append(UInt8(ascii: ":"))
            self.state += isValid ? entry.value : JSON.encode(Base64.encode(entry.value))
        }
        self.state.append(UInt8(ascii: "}"))
    }

    var byteCount: Int { self.path.description.utf8.count + self.codeVersion.count + self.state.count + 32 }
}
