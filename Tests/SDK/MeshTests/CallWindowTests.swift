import Testing

@testable import Mesh

@Suite("A client's window and slots", .timeLimit(.minutes(3)))
struct CallWindowTests {
    private let window = CallWindow()

    private func call(_ actor: String, timeout: Duration = .seconds(120), _ body: () async throws -> Void = {})
        async throws
    {
        try await self.window.holding("/v1/call\(actor)?method=m", bodyBytes: 0, isOverHTTP: false, timeout: timeout) {
            _ in try await body()
        }
    }

    @Test("calls that wait for one actor or one type leave room for others", arguments: [1, 2_000])
    func fairness(actors: Int) async throws {
        let (open, share) = (Shared(0), actors == 1 ? 512 : 1_536)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<2_100 {
                group.addTask {
                    try await self.call("/stuck/\(number % actors)") {
                        open.change { $0 += 1 }
                        try await Task.sleep(for: .seconds(120))
                    }
                }
            }
            try await eventually("the stuck calls have their share") { open.value >= share }
            try await self.call("/other/0")
            #expect(await code { try await self.call("/stuck/0", timeout: .milliseconds(1)) } == "deadline_exceeded")
            #expect(open.value == share)
            group.cancelAll()
        }
        // A call that takes a quarter of the window gets it only if every canceled one has given its places back.
        try await self.window.holding("/v1/call/stuck/0", bodyBytes: 1 << 30, isOverHTTP: false, timeout: .zero) { _ in
        }
    }

    @Test("only a slot that was given back is used again, with its next number")
    func slots() {
        let slots = KeySlots()
        let (unanswered, answered) = (slots.take(for: "/a"), slots.take(for: "/a"))
        slots.giveBack(answered)
        let keys = [unanswered, answered, slots.take(for: "/a"), slots.take(for: "/a")].map(\.key)
        #expect(keys.map { $0.dropFirst(33) } == [".0.1", ".1.1", ".1.2", ".2.1"])
        #expect(Set(keys.map { $0.prefix(33) }).count == 1)
    }

    @Test("an actor gets its own slot again, and the actors beyond a limit share one")
    func reserved() {
        let slots = KeySlots()
        for _ in 0..<2 {
            for actor in 0..<100 {
                let slot = slots.take(for: "/a/\(actor)")
                slots.giveBack(slot)
                #expect(slot.key.split(separator: ".")[1] == "\(actor <= 64 ? actor : 0)")
            }
        }
    }

    @Test("a jump of the clock, as in the clone of a snapshot, ends the use of all earlier slots")
    func clone() {
        let slots = KeySlots()
        let (idle, open) = (slots.take(for: "/a", at: 1_000), slots.take(for: "/a", at: 1_000))
        slots.giveBack(idle)
        let first = slots.take(for: "/a", at: 1_061)
        slots.giveBack(open)
        let keys = [first, slots.take(for: "/a", at: 1_061)].map(\.key)
        #expect(keys.map { $0.dropFirst(33) } == [".0.1", ".1.1"])
        #expect(keys.allSatisfy { $0.prefix(33) != idle.key.prefix(33) })
    }

    @Test("a key with spaces at its ends means the same in a frame as over HTTP")
    func spaces() {
        #expect(["  a b ", "a", " "].map(RequestFrame.trimmed) == ["a b", "a", ""])
    }
}
