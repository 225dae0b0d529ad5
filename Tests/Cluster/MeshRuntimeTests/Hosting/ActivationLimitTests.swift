import MeshCore
import MeshMailboxes
import MeshRuntime
import Testing

@Suite("A node's limit on activations") struct ActivationLimitTests {
    private func census(busy: Int = 0, idleSince: [UInt64]) -> ActivationCensus {
        var census = ActivationCensus()
        census.busy = busy
        census.idleSince = idleSince.map { Instant(nanoseconds: $0) }
        return census
    }

    @Test("the longest idle end first, whichever partition has them") func acrossPartitions() {
        var all = self.census(idleSince: [30, 10, 20])
        all.add(self.census(busy: 1, idleSince: [50, 40]))
        #expect(ActivationLimit(6).cutoff(for: all) == nil)
        #expect(ActivationLimit(4).cutoff(for: all) == Instant(nanoseconds: 20))
    }

    @Test("busy activations may exceed the limit") func busy() {
        #expect(ActivationLimit(2).cutoff(for: self.census(busy: 5, idleSince: [])) == nil)
        #expect(ActivationLimit(2).cutoff(for: self.census(busy: 5, idleSince: [7, 9])) == Instant(nanoseconds: 9))
    }

    @Test("a sweep stays within the limit, and uses nearly all of it", arguments: [1, 2, 63, 64, 200])
    func sweep(countMax: Int) {
        let limit = ActivationLimit(countMax)
        var census = ActivationCensus()
        for number in 1...3 * countMax {
            census.idleSince.append(Instant(nanoseconds: UInt64(number)))
            if number.isMultiple(of: limit.step), let cutoff = limit.cutoff(for: census) {
                census.idleSince.removeAll { $0 <= cutoff }
            }
            #expect((min(number, countMax * 9 / 10)...countMax).contains(census.count))
        }
    }
}
