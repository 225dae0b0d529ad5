import Testing

@testable import MeshServing

@Suite struct RequestQueueTests {
    /// Between two requests of one lane, every lane that has waited all the time at that priority gets a turn.
    @Test(arguments: 1...50 as ClosedRange<UInt64>)
    func priorityComesFirstAndNoLaneIsPassedTwice(seed: UInt64) throws {
        var state = seed
        func random(_ count: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % count
        }
        var queue = RequestQueue()
        var waiting: [(ticket: Int, priority: Int, lane: String, passedBy: [String])] = []
        for _ in 0..<300 {
            if waiting.isEmpty || random(5) < 3 {
                let (priority, lane) = (random(8) == 0 ? 1 : 0, ["batch", "batch", "batch", "ann", "bob"][random(5)])
                waiting.append((queue.join(priority: priority, lane: lane), priority, lane, []))
                continue
            }
            let next = waiting.remove(at: try #require(waiting.firstIndex { queue.position(of: $0.ticket) == 0 }))
            queue.leave(next.ticket, isServed: true)
            #expect(waiting.allSatisfy { $0.priority <= next.priority })
            var lanes: Set<String> = []
            for index in waiting.indices where waiting[index].priority == next.priority {
                guard lanes.insert(waiting[index].lane).inserted else { continue }
                if waiting[index].lane == next.lane {
                    #expect(waiting[index].ticket > next.ticket)
                } else if next.priority == 0 {
                    waiting[index].passedBy.append(next.lane)
                    // The rest of the round in which it has come, and its own round.
                    #expect(waiting[index].passedBy.count { $0 == next.lane } <= 2)
                }
            }
        }
        #expect(queue.count == waiting.count)
    }
}
