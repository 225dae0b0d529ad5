import MeshCore
import Testing

@testable import MeshTransport

private let peer = NodeID(high: 0, low: 1)
private let others = (2...4).map { NodeID(high: 0, low: $0) }

/// A node that keeps sending to `peer`. A ping over a working path is answered before the next tick.
private struct Paths {
    var monitor = LinkMonitor()
    var isDirect = false
    var isLive = true
    var relays = others
    /// What the monitor's effects have said.
    var route: NodeID?
    var switches = 0

    mutating func run(ticks: Int) {
        for _ in 0..<ticks {
            self.monitor.awaits(peer)
            self.perform(self.monitor.tick { [isLive] _ in isLive })
            #expect(self.route == self.monitor.relay(to: peer))
        }
    }

    private mutating func perform(_ effects: [LinkMonitor.Effect]) {
        for effect in effects {
            switch effect {
            case .ping: if self.isDirect { self.perform(self.monitor.heard(peer)) }
            case .pingThrough(_, let relay): if self.relays.contains(relay) { self.monitor.heard(peer, through: relay) }
            case .seekRelay: for relay in self.relays { self.monitor.heard(peer, through: relay) }
            case .route(_, let relay): (self.route, self.switches) = (relay, self.switches + 1)
            }
        }
    }
}

@Suite("Broken links") struct LinkMonitorTests {
    @Test("a silent link is relayed after three ticks, and is used again as soon as it answers") func breakAndHeal() {
        var paths = Paths()
        paths.run(ticks: 2)
        #expect(paths.monitor.broken.isEmpty)
        paths.run(ticks: 1)
        #expect(paths.monitor.broken == [BrokenLink(peer: peer, relay: others[0])])
        paths.isDirect = true
        paths.run(ticks: 1)
        #expect(paths.monitor.broken.isEmpty && paths.route == nil)
    }

    @Test("a peer that wakes up and answers both ways is not relayed") func slowPeer() {
        var paths = Paths(relays: [])
        paths.run(ticks: LinkMonitor.reportAfter - 1)
        #expect(paths.monitor.broken.isEmpty)
        paths.monitor.heard(peer, through: others[0])
        #expect(paths.monitor.heard(peer).isEmpty)
        paths.isDirect = true
        paths.run(ticks: 5)
        #expect(paths.switches == 0)
    }

    @Test("a link that flaps changes its route at most twice in each hold", arguments: 0..<16 as Range<UInt64>)
    func flapping(seed: UInt64) {
        var (random, paths, ticks) = (RandomSource(seed: seed), Paths(), 0)
        for _ in 0..<60 {
            let length = Int.random(in: 3...8, using: &random)
            paths.run(ticks: length)
            paths.isDirect.toggle()
            ticks += length
        }
        #expect((3...(3 + 2 * ticks / LinkMonitor.holdTicks)).contains(paths.switches))
    }

    @Test("after any faults, the route settles on a path that works", arguments: 0..<64 as Range<UInt64>)
    func settling(seed: UInt64) {
        var (random, paths) = (RandomSource(seed: seed), Paths())
        for _ in 0..<20 {
            (paths.isDirect, paths.isLive) = (.random(using: &random), random.next() % 8 != 0)
            paths.relays = others.filter { _ in .random(using: &random) }
            let ticks = Int.random(in: 1...12, using: &random)
            paths.run(ticks: ticks)
            guard ticks >= 7, paths.isLive else { continue }
            #expect(paths.route.map(paths.relays.contains) ?? (paths.isDirect || paths.relays.isEmpty))
        }
        paths.run(ticks: LinkMonitor.holdTicks + 7)
        let (isBroken, switches) = (paths.isLive && !paths.isDirect, paths.switches)
        #expect(paths.monitor.broken == (isBroken ? [BrokenLink(peer: peer, relay: paths.route)] : []))
        paths.run(ticks: 40)
        #expect(paths.switches == switches)
    }
}
