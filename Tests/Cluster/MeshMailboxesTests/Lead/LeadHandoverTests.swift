import MeshCore
import MeshMailboxes
import Testing

@Suite("A handover for balance")
struct LeadHandoverTests {
    @Test("is declined while a long turn runs, which then finishes once")
    func longTurn() throws {
        let group = LeadGroup.ready(replicas: 2)
        group.call(1, to: "/hosted/a")
        group.settle()
        group.request(.drainIfIdle(by: group.now + .milliseconds(100)))
        group.call(2, to: "/inline/b")
        group.pass(.seconds(1))
        #expect(group.declined == 1 && group.drained == 0 && group.reply(to: 2) == [2])
        group.finish(try #require(group.hosted.first))
        group.settle()
        #expect(group.reply(to: 1) == [1] && group.ran == [1, 2])
        group.request(.drainIfIdle(by: group.now + .milliseconds(100)))
        #expect(group.declined == 1 && group.drained == 1)
    }

    @Test("waits for a short turn")
    func shortTurn() throws {
        let group = LeadGroup.ready(replicas: 2)
        group.call(1, to: "/hosted/a")
        group.settle()
        group.request(.drainIfIdle(by: group.now + .seconds(10)))
        #expect(group.drained == 0)
        group.finish(try #require(group.hosted.first))
        group.settle()
        #expect(group.declined == 0 && group.drained == 1 && group.reply(to: 1) == [1])
    }

    @Test("gives way to the drain of a node that stops")
    func stopping() {
        let group = LeadGroup.ready(replicas: 2)
        group.call(1, to: "/hosted/a")
        group.settle()
        group.request(.drainIfIdle(by: group.now + .milliseconds(100)))
        group.request(.drain(by: group.now + .milliseconds(200), isLast: true))
        group.request(.drainIfIdle(by: group.now + .milliseconds(100)))
        group.pass(.seconds(1))
        #expect(group.declined == 0 && group.drained == 1 && group.hosted.isEmpty)
    }
}
