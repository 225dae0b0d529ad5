import MeshCore
import MeshMailboxes
import Testing

@Suite("Ticks that wait while a turn changes their timer") struct LeadTickTests {
    private static let never: UInt64 = 1 << 50

    /// The number of ticks that run, if the timer comes due during a turn that makes this change.
    private func ticks(schedule: String = "", after change: TimerChange, electsAnew: Bool = false) throws -> Int {
        let group = LeadGroup.ready(replicas: 2)
        let first = TimerChange.set(name: "t", due: group.wall + 100, schedule: schedule, body: [])
        group.call(1, to: "/hosted/a")
        group.call(2, to: "/hosted/a")
        group.settle()
        group.finish(try #require(group.hosted.first), .finished(TurnResult(timers: [first])))
        group.pass(.milliseconds(200))
        try #require(group.record(of: "/hosted/a")?.count == 2)
        if electsAnew {
            group.elect(1)
            group.settle()
        }
        group.finish(try #require(group.hosted.last), .finished(TurnResult(timers: [change])))
        group.settle()
        return group.runs.count { $0.order.envelope.kind == .timer }
    }

    @Test("a canceled timer does not fire, also under a new leader", arguments: [false, true])
    func canceled(electsAnew: Bool) throws {
        #expect(try self.ticks(after: .cancel(name: "t"), electsAnew: electsAnew) == 0)
    }

    @Test("a timer that is set again fires only at its new time") func moved() throws {
        #expect(try self.ticks(after: .set(name: "t", due: Self.never, schedule: "", body: [])) == 0)
    }

    @Test("a periodic timer keeps its tick only if its period stays") func periodic() throws {
        func ticks(_ schedule: String) throws -> Int {
            let change = TimerChange.set(name: "t", due: Self.never, schedule: schedule, body: [])
            return try self.ticks(schedule: "9000", after: change)
        }
        #expect(try ticks("9000") == 1 && ticks("8000") == 0)
    }

    @Test("the tick stays after a change of another timer, or one that does not replace") func untouched() throws {
        #expect(try self.ticks(after: .cancel(name: "u")) == 1)
        #expect(try self.ticks(after: .setIfAbsent(name: "t", due: Self.never, schedule: "", body: [])) == 1)
    }
}
