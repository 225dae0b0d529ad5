import Testing

@testable import MeshRuntime

struct AbsenceDetectorTests {
    private let detector = AbsenceDetector()
    private let start = ContinuousClock.now

    private func wasAway(after seconds: ClosedRange<Int>, isLeading: Bool) -> Bool {
        for second in seconds { self.detector.tick(isLeading: isLeading, at: self.start + .seconds(second)) }
        return self.detector.wasRecentlyAway(at: self.start + .seconds(seconds.upperBound))
    }

    @Test func aNodeThatWasCutOffWasAwayEvenIfItLeadsAgainAtOnce() {
        #expect(!self.wasAway(after: 0...5, isLeading: true))
        #expect(self.wasAway(after: 6...30, isLeading: false))
        #expect(self.wasAway(after: 31...39, isLeading: true))
        #expect(!self.wasAway(after: 40...40, isLeading: true))
    }

    @Test func aFrozenNodeWasAwayBeforeAndAfterItsNextTick() {
        #expect(!self.wasAway(after: 0...5, isLeading: true))
        #expect(self.detector.wasRecentlyAway(at: self.start + .seconds(20)))
        #expect(self.wasAway(after: 20...29, isLeading: true))
        #expect(!self.wasAway(after: 30...30, isLeading: true))
    }
}
