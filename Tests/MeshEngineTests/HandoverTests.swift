import MeshAPI
import MeshRuns
import Testing

@testable import MeshEngine

@Suite struct HandoverTests {
    /// Only a value that was handed over has its mark. It is not compared, so the check lets it pass.
    private struct Marked: HandedOver, Equatable {
        static let handover = Handover<Marked>(bytesMax: 0)

        var number: Int
        var mark = false
        var asDecoded: Marked? { self }

        static func == (left: Self, right: Self) -> Bool { left.number == right.number }

        private enum CodingKeys: String, CodingKey { case number }
    }

    private let handover = Handover<Marked>(bytesMax: 256)

    private func leave(_ number: Int) -> [UInt8] { self.handover.encode(Marked(number: number, mark: true)) }

    @Test("a value is handed over as often as it was left or shared, and only for its own bytes")
    func takers() throws {
        let bytes = self.leave(1)
        self.handover.share(bytes)
        #expect(try self.handover.decode(JSON.encode(Marked(number: 2))).number == 2)
        #expect(try (0..<3).map { _ in try self.handover.decode(bytes).mark } == [true, true, false])
    }

    @Test("values that nobody takes are dropped, and those that are taken displace nothing")
    func bounds() throws {
        let kept = self.leave(0)
        for number in 1...100 { _ = try self.handover.decode(self.leave(number)) }
        #expect(try self.handover.decode(kept).mark)
        let untaken = (0..<100).map(self.leave)
        #expect(try !self.handover.decode(untaken[0]).mark && self.handover.decode(untaken[99]).mark)
    }

    @Test("the check names what JSON loses, and a handed-over entry has lost it too")
    func check() throws {
        var start = StepStart(key: "1", kind: .tool)
        start.input = "given"
        for entry in [JournalEntry.began(start), .ended(StepEnd(key: "1", result: .null))] {
            let decoded = try JSON.decode(JournalEntry.self, from: JSON.encode(entry))
            #expect(HandoverCheck.difference(entry, decoded) != nil)
            #expect(HandoverCheck.difference(try #require(entry.asDecoded), decoded) == nil)
        }
    }
}
