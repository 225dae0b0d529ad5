import MeshCore
import MeshMailboxes
import Testing

@Suite("A partition's leader on a node with too many activations")
struct LeadEvictionTests {
    private let group = LeadGroup.ready(replicas: 2)
    private var lead: PartitionLead { self.group.nodes[0].lead }

    init() { self.group.count() }

    /// Calls the actor, and lets a second pass.
    private func use(_ path: String, as number: UInt64) {
        self.group.call(number, to: path)
        self.group.settle()
        self.group.pass(.seconds(1))
    }

    private func evict(idleSince cutoff: Instant) {
        self.group.request(.evict(idleSince: cutoff))
        self.group.settle()
    }

    @Test("idleness counts from the last turn, and an evicted actor loses its token and nothing else")
    func longestIdle() throws {
        for (number, name) in ["a", "b", "c", "a"].enumerated() { self.use("/inline/\(name)", as: UInt64(number)) }
        self.evict(idleSince: try #require(self.lead.evictable.idleSince.min()))
        #expect(self.lead.activePaths == [path("/inline/a"), path("/inline/c")])
        #expect(self.lead.activity(of: path("/inline/b")) == nil)
        for node in 0..<2 { #expect(try #require(self.group.record(of: "/inline/b", on: node)).holder == nil) }
        self.use("/inline/b", as: 5)
        #expect(self.group.reply(to: 5) == [2])
    }

    @Test("busy actors, system actors and programs stay")
    func spared() throws {
        self.use("/system/a", as: 1)
        self.use("/placed/a", as: 2)
        self.group.request(.placed(try #require(self.group.queries.last).id, .at(LeadGroup.host(0))))
        self.group.settle()
        self.group.finish(try #require(self.group.hosted.first))
        self.use("/hosted/a", as: 3)
        #expect(self.lead.activationCount == 3 && self.lead.evictable.busy == 1 && self.lead.evictable.count == 1)
        self.evict(idleSince: self.group.now)
        #expect(self.group.released.isEmpty)
        self.group.finish(try #require(self.group.hosted.first))
        // Its turn is not committed yet.
        self.evict(idleSince: self.group.now)
        #expect(self.group.released.isEmpty && self.group.reply(to: 3) == [1])
        self.evict(idleSince: self.group.now)
        #expect(self.lead.activePaths == [path("/placed/a"), path("/system/a")])
    }

    @Test("a message that comes while the release is uncommitted runs once, on the actor's state")
    func messageDuringRelease() {
        self.use("/inline/a", as: 1)
        self.group.request(.evict(idleSince: self.group.now))
        self.group.flush()
        self.use("/inline/a", as: 2)
        #expect(self.group.released.count == 1 && self.group.ran == [1, 2] && self.group.reply(to: 2) == [2])
        self.group.pass(LeadLimits().idleAfter)
        #expect(self.lead.activationCount == 0)
    }
}
