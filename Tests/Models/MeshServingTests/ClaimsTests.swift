import MeshCore
import Testing

@testable import MeshServing

@Suite struct ClaimsTests {
    private let low = NodeID(high: 0, low: 1)
    private let high = NodeID(high: 0, low: 2)

    @Test func theLowerOfTwoAskersWins() {
        var (first, second) = (Claims(of: self.low), Claims(of: self.high))
        let begun = [first.begin("a"), second.begin("a"), second.begin("a")]
        #expect(begun == [true, true, false])
        let objections = [first.defend("a", against: self.high), second.defend("a", against: self.low)]
        #expect(objections == [true, false])
        let held = [first.hold("a"), second.hold("a")]
        #expect(held == [true, false])
    }

    @Test func aHeldClaimLastsUntilItsRelease() {
        var claims = Claims(of: self.high)
        let steps = [claims.begin("a"), claims.hold("a"), claims.defend("a", against: self.low)]
        #expect(steps == [true, true, true])
        claims.release("a")
        let objects = claims.defend("a", against: self.low)
        #expect(!objects)
    }
}
