import Testing

@testable import MeshJournal

@Suite struct EffectRankTests {
    private static func write(_ number: Int, isPush: Bool = false, status: Int? = 200) -> NetworkWrite {
        NetworkWrite(
            number: number, method: "POST", url: "https://git.example.com/team/shop.git/\(number)",
            branches: isPush ? ["agent/fix at 0123456789ab"] : nil, status: status)
    }

    @Test("keeps a push and an unknown outcome among any number of other writes", arguments: [0, 40, 98])
    func importantWrites(place: Int) {
        let writes = (0..<100).map { Self.write($0, isPush: $0 == place, status: $0 == place + 1 ? nil : 200) }
        let lines = EffectRank.select(8, of: writes.map(\.brief))
        #expect(lines.count == 8)
        for text in writes[place...place + 1].map(\.text) {
            #expect(writes.note.contains(text) && lines.contains(text))
        }
    }

    @Test("lets neither pushes nor unknown outcomes crowd out the other, and counts the rest")
    func bothKinds() {
        let unknown = (0..<100).map { Self.write($0, isPush: $0 == 0, status: $0 == 0 ? 200 : nil) }
        let pushes = (0..<100).map { Self.write($0, isPush: $0 > 0, status: $0 == 0 ? nil : 200) }
        for writes in [unknown, pushes] { #expect(writes.note.contains(writes[0].text)) }
        #expect(pushes.note.hasSuffix("are pushes"))
        #expect([NetworkWrite].note(in: "[\(pushes.note)]") == "[\(pushes.note)]")
    }

    @Test("shortens other effects in a cut's index before a push")
    func index() {
        let push = "- run_code {} -> [\([Self.write(0, isPush: true)].note)]"
        let others = (1..<200).map { "- run_code {} -> [\([Self.write($0)].note)]" }
        var cut = Cut(floor: 0, end: Place(exchange: 0, message: 0), talkStart: 0)
        cut.list(([push] + others).map { Cut.Line(text: $0, isEffect: true) }, bytesMax: 400)
        #expect(cut.index.count < 100 && cut.index.contains { $0.text == push })
    }
}
