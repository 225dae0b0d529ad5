internal import Glibc

/// Seeds one after the other, several at a time: each run is a function of its seed, so nothing but the time changes.
struct SeedSeries {
    var first: UInt64
    var count: Int
    /// How many run at once.
    var jobs: Int

    /// All processors that this process may use.
    static var processors: Int { max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN)))) }

    /// Runs them all, and tells of each in the order of the seeds. One that takes long holds back what is told of the later
    /// ones, not these.
    func run<Result: Sendable>(
        _ perform: @escaping @Sendable (UInt64) -> Result, tell: (Result) -> Void
    ) async {
        await withTaskGroup(of: (place: Int, result: Result).self) { group in
            var begun = 0
            var told = 0
            var waiting: [Int: Result] = [:]
            func begin() {
                let place = begun
                begun += 1
                group.addTask { (place, perform(self.first + UInt64(place))) }
            }
            while begun < min(self.jobs, self.count) { begin() }
            while let (place, result) = await group.next() {
                if begun < self.count { begin() }
                waiting[place] = result
                while let next = waiting.removeValue(forKey: told) {
                    tell(next)
                    told += 1
                }
            }
        }
    }
}
