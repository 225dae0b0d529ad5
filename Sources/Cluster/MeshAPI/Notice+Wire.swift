package import MeshCore

// A notice travels through the log as an event of its turn: node, service, body.
extension Notice {
    package func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(self.node)
        writer.write(shortText: clipped(self.service, toBytes: Int(UInt8.max)))
        writer.bytes += self.body
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.init(to: try reader.nodeID(), service: try reader.shortText(), body: try reader.array(reader.remaining))
    }
}
