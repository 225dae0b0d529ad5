internal import MeshCore

/// Body of a `relay` frame. It takes two hops: from its origin to a relay, and from the relay to its target.
struct RelayFrame: Hashable, Sendable {
    enum Content: Hashable, Sendable {
        case frame(PeerFrame)
        case ping
        case pong
        /// Frames between the two ends may have been dropped.
        case lost
    }

    /// The target on the first hop, and the origin on the second.
    var peer: NodeID
    /// The origin's boot, as its stream proved it to the relay. Nil on the first hop.
    var boot: Boot?
    var content: Content

    /// The other kinds examine or maintain the direct link, so they never take another way.
    static func carries(_ kind: PeerFrame.Kind) -> Bool { kind != .membership && kind != .diagnosis && kind != .relay }

    /// The kind of the frame inside a `relay` frame, if there is one.
    static func carriedKind(of frame: PeerFrame) -> PeerFrame.Kind? { frame.body.first.flatMap(PeerFrame.Kind.init) }

    var encoded: PeerFrame {
        let (tag, correlation, body): (UInt8, UInt64, [UInt8]) =
            switch self.content {
            case .frame(let frame): (frame.kind.rawValue, frame.correlation, frame.body)
            case .ping: (128, 0, [])
            case .pong: (129, 0, [])
            case .lost: (130, 0, [])
            }
        var writer = WireWriter(capacity: 34 + body.count)
        writer.write(tag)
        writer.write(self.peer)
        writer.write(self.boot == nil ? 0 : 1 as UInt8)
        if let boot = self.boot {
            writer.write(boot.epoch)
            writer.write(boot.nonce)
        }
        writer.bytes += body
        return PeerFrame(kind: .relay, correlation: correlation, body: writer.bytes)
    }
}

extension RelayFrame {
    init(decoding frame: PeerFrame) throws(WireError) {
        var reader = WireReader(frame.body.raw)
        let tag = try reader.read(UInt8.self)
        self.peer = try reader.nodeID()
        if try reader.read(UInt8.self) != 0 { self.boot = Boot(epoch: try reader.read(), nonce: try reader.read()) }
        switch tag {
        case 128: self.content = .ping
        case 129: self.content = .pong
        case 130: self.content = .lost
        default:
            guard let kind = PeerFrame.Kind(rawValue: tag), Self.carries(kind) else {
                throw WireError(.unknownKind, at: 0)
            }
            let body = try reader.array(reader.remaining)
            self.content = .frame(PeerFrame(kind: kind, correlation: frame.correlation, body: body))
        }
        try reader.end()
    }
}
