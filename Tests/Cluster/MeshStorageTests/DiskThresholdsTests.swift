import MeshStorage
import Testing

@Suite("The thresholds of a disk")
struct DiskThresholdsTests {
    @Test(
        "a node warns, drops caches, refuses new work and pauses runs, in that order",
        arguments: [60, 200, 4_000, 1 << 20])
    func order(mebibytes: Int) {
        let disk = DiskThresholds(diskBytes: mebibytes << 20)
        let levels = [mebibytes << 20, disk.warning, disk.caches, disk.reserve, disk.progress, disk.compaction, 0]
        #expect(zip(levels, levels.dropFirst()).allSatisfy { $0 > $1 }, "\(levels)")
    }

    @Test("the reserve grows only for a compaction that needs more than half of it")
    func largeMerge() {
        let disk = DiskThresholds(reserve: 200 << 20)
        #expect(disk.reserve(forMergeOf: 100 << 20) == 200 << 20)
        #expect(disk.reserve(forMergeOf: 150 << 20) == 250 << 20)
    }
}
