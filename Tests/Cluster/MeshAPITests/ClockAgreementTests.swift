import MeshAPI
import MeshCore
import Testing

@Suite("The agreed time") struct ClockAgreementTests {
    private typealias Reading = ClockAgreement.Reading

    /// How far any node's time gets from the truth, which is 0, while one clock jumps and drifts and peers are slow or silent.
    private func worstError(seed: UInt64, _ compare: (inout ClockAgreement, Reading, [Reading]) -> Void) -> Int64 {
        var random = RandomSource(seed: seed)
        func draw(_ range: Reading) -> Int64 { .random(in: range, using: &random) }
        var clocks = (0..<draw(2...5)).map { _ in draw(-50...50) }
        var nodes = clocks.map { ClockAgreement(origin: $0) }
        let (drift, jumps) = (draw(-150...150), draw(0...1) == 0)
        var worst: Int64 = 0
        for _ in 0..<200 {
            clocks[0] = jumps && draw(0...9) == 0 ? draw(-1...1) << draw(8...38) : clocks[0] + drift
            let node = Int(draw(0...Int64(nodes.count - 1)))
            if draw(0...19) == 0 { nodes[node] = ClockAgreement() }
            let peers = clocks.indices.filter { $0 != node && draw(0...3) > 0 }
                .map { (clocks[$0] - draw(0...250))...(clocks[$0] + draw(0...250)) }
            compare(&nodes[node], clocks[node]...clocks[node], peers)
            worst = max(worst, abs(nodes[node].origin ?? 0))
        }
        return worst
    }

    /// The error of right clocks, that of a reading, and the tolerance.
    private let bound = 50 + 250 + ClockAgreement.tolerance

    @Test("one wrong clock moves the time of no node") func oneWrongClock() {
        for seed in 0..<300 as Range<UInt64> {
            #expect(self.worstError(seed: seed) { $0.compare(own: $1, peers: $2) } <= self.bound, "seed \(seed)")
        }
    }

    @Test("the search catches a node whose own clock decides a tie") func plantedBug() {
        let errors = (0..<10).map { self.worstError(seed: $0) { $0.compare(own: $1, peers: $2 + [$1]) } }
        #expect(errors.contains { $0 > self.bound })
    }

    @Test("of two clocks that differ at a start, the earliest counts that is not in the mesh's past") func tie() {
        for wrong: Int64 in [-86_400_000, -61_000, 1_000, 86_400_000] {
            #expect(ClockAgreement(choosingAmong: [wrong...wrong, 0...1], floor: -60_000).origin == 0)
        }
        #expect(ClockAgreement(choosingAmong: [0...0, 5_000...5_000], floor: 9_000).origin == 5_000)
    }

    @Test("the time follows when most clocks are set, and a starting node takes it from two others") func majority() {
        for var agreement in [ClockAgreement(origin: 0), ClockAgreement()] {
            agreement.compare(own: 0...0, peers: [9_000...9_001, 9_000...9_002])
            #expect(agreement.origin == 9_000)
            #expect(agreement.error(of: 0...0) == -9_000)
        }
    }
}
