import MeshAPI
import Testing

@testable import MeshServing

@Suite struct RequestTests {
    private func key(_ turns: String..., cacheKey: JSONValue = .null) -> UInt64? {
        let messages: [JSONValue] = turns.enumerated().map {
            ["role": $0 == 0 ? "system" : $0 % 2 == 1 ? "user" : "assistant", "content": .string($1)]
        }
        return Affinity.key(of: JSON.encode(["messages": .array(messages), "prompt_cache_key": cacheKey] as JSONValue))
    }

    @Test func aConversationKeepsItsKey() {
        #expect(self.key("s", "q") == self.key("s", "q", "a", "more"))
        #expect(self.key("s", "q") != self.key("s", "other"))
        #expect(self.key("s", "q", cacheKey: "k") == self.key("t", "other", cacheKey: "k"))
        #expect(Affinity.key(of: Array(#"{"input":"text"}"#.utf8)) == nil)
    }

    @Test func aKeyMovesOnlyWithItsReplica() {
        let before = (0..<300).map { Affinity.choose(for: $0, among: [1: 0, 2: 0, 3: 0]) }
        let after = (0..<300).map { Affinity.choose(for: $0, among: [1: 0, 2: 0]) }
        #expect(zip(before, after).allSatisfy { $0 == $1 || $0 == 3 })
        #expect(70...130 ~= before.count { $0 == 3 })
    }

    @Test func oneRequestInProgressDoesNotMoveAKey() throws {
        var loads = [1: 0, 2: 0, 3: 0, 4: 0]
        let own = try #require(Affinity.choose(for: 7, among: loads))
        loads[own] = 1
        #expect(Affinity.choose(for: 7, among: loads) == own)
    }

    @Test func oneKeyOverflowsAtAQuarterAboveTheMean() throws {
        var loads = [1: 0, 2: 0, 3: 0, 4: 0]
        for _ in 0..<400 { loads[try #require(Affinity.choose(for: 7, among: loads)), default: 0] += 1 }
        #expect(loads.values.max() == 125)
        #expect(Affinity.choose(for: nil, among: [1: 3, 2: 1]) == 2)
    }

    @Test func tokensComeFromUsageOrElseFromEvents() {
        var counter = TokenCounter()
        for piece in ["data: {\"a\":1}\n\nda", "ta: {\"a\":2}\n\n"] { counter.add(Array(piece.utf8)) }
        #expect(counter.tokens == 2)
        counter.add(Array("data: {\"usage\":{\"completion_tokens\": 17}}\n\ndata: [DONE]\n\n".utf8))
        #expect(counter.tokens == 17)
    }
}
