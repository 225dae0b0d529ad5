import MeshCore
import Testing

@testable import MeshTransport

@Suite("Relay frames") struct RelayFrameTests {
    private let peer = NodeID(high: 1, low: 2)

    @Test("every content survives both hops, and a cut header is refused", arguments: 0..<8 as Range<UInt64>)
    func roundTrip(seed: UInt64) throws {
        var random = RandomSource(seed: seed)
        let carried = PeerFrame.Kind.allCases.filter(RelayFrame.carries).map { kind in
            let body = (0..<Int.random(in: 0...40, using: &random)).map { _ in UInt8.random(in: 0...255, using: &random)
            }
            return PeerFrame(kind: kind, correlation: random.next(), body: body)
        }
        for content in [.ping, .pong, .lost] + carried.map(RelayFrame.Content.frame) {
            for boot in [nil, Boot(epoch: random.next(), nonce: random.next())] {
                let frame = RelayFrame(peer: self.peer, boot: boot, content: content)
                #expect(try RelayFrame(decoding: frame.encoded) == frame)
                let kind: PeerFrame.Kind? = if case .frame(let inner) = content { inner.kind } else { nil }
                #expect(RelayFrame.carriedKind(of: frame.encoded) == kind)
                let cut = frame.encoded.body.prefix(.random(in: 0..<(boot == nil ? 18 : 34), using: &random))
                #expect(throws: WireError.self) { try RelayFrame(decoding: PeerFrame(kind: .relay, body: Array(cut))) }
            }
        }
    }

    @Test(
        "frames about the direct link, nested relay frames and unknown tags are refused", arguments: [0, 1, 8, 15, 131])
    func refusedTags(tag: Int) {
        var frame = RelayFrame(peer: self.peer, content: .ping).encoded
        frame.body[0] = UInt8(tag)
        #expect(throws: WireError.self) { try RelayFrame(decoding: frame) }
    }

    @Test("a ping has its documented bytes and no others") func layout() {
        var frame = RelayFrame(peer: self.peer, content: .ping).encoded
        #expect(frame.body == [128, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0])
        frame.body.append(0)
        #expect(throws: WireError.self) { try RelayFrame(decoding: frame) }
    }
}
