import MeshCore
import MeshMailboxes
import Testing

@Suite("Batches of messages")
struct MessageBatchTests {
    private func envelope(_ body: [UInt8]) -> Envelope {
        Envelope(Message(id: id(7), sender: "s", body: body, deadline: 9), kind: .batch, priority: .high)
    }

    @Test("a batch has at least one message, and no more than it takes")
    func counts() throws {
        #expect(throws: MeshError.self) { try MessageBatch.body(of: [[UInt8]]()) }
        let most = [[UInt8]](repeating: [], count: MessageBatch.countMax)
        #expect(MessageBatch.count(in: try MessageBatch.body(of: most)) == MessageBatch.countMax)
        #expect(throws: MeshError.self) { try MessageBatch.body(of: most + [[1]]) }
    }

    @Test("what is no batch is not read as one")
    func malformed() throws {
        let good = self.envelope(try MessageBatch.body(of: [[1, 2], [], [3]]))
        #expect(try Envelope(decoding: good.encoded()) == good)
        let bodies: [[UInt8]] = [
            [], [0], [0, 0], [0, 1], [0, 1, 0, 0, 0, 2, 1], [0, 1, 0, 0, 0, 1, 1, 1], [0, 2, 0, 0, 0, 1, 1],
            [0, 1, 0xFF, 0xFF, 0xFF, 0xFF, 1], [0xFF, 0xFF] + [UInt8](repeating: 0, count: 4 * 0xFFFF),
        ]
        for body in bodies {
            #expect(throws: WireError.self, "\(body.prefix(10))") {
                try Envelope(decoding: self.envelope(body).encoded())
            }
        }
    }
}
