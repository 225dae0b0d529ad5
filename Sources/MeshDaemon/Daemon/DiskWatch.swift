internal import Glibc
internal import Logging
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime
internal import MeshStorage
internal import MeshTransport
internal import Synchronization

/// Applies `StallRule` to this node's storage.
///
/// A disk that hangs can hold up any task, and any thread that logs. So this has a thread of its own, which does neither.
final class DiskWatch: Sendable {
    /// The dynamic field of a member whose storage has stalled. It stays readable after the member is declared dead.
    private static let field = Label(AdvertisedField.prefix + "stalled", "1")
    private static let fix = "check dmesg and the mount of its data directory; the node returns when its disk works"
    private static let answerLife = Duration.seconds(5)

    private struct Shared {
        var state = StallRule.State.working
        /// What the node advertises besides `field`.
        var labels: [Label] = []
        /// What gossip has last said. It is asked only during a stall.
        var answer: (members: [Member], at: ContinuousClock.Instant)?
        var isOver = false
    }

    private let storage: RocksStorage
    private let network: MeshNetwork
    private let runtime: Runtime
    private let logger = Logger(label: "node")
    private let shared = Mutex(Shared())

    init(storage: RocksStorage, network: MeshNetwork, runtime: Runtime) {
        self.storage = storage
        self.network = network
        self.runtime = runtime
    }

    /// Nil unless this node has left its work to the other members.
    var refusal: MeshError? {
        guard self.shared.withLock({ $0.state }) == .away else { return nil }
        return MeshError(
            .unavailable, "the disk of this node hangs, so the other members have taken its work",
            hint: "ask another member; " + Self.fix)
    }

    static func warnings(among members: [Member]) -> [Warning] {
        members.filter { $0.state != .left && $0.capabilities.contains(self.field) }.map { member in
            let result = member.state == .dead ? "the other members have taken its work" : "its writes wait"
            return Warning("the disk of \(member.description.name) hangs, so \(result)", fix: self.fix, isGrave: true)
        }
    }

    /// Replaces the node's dynamic fields. They pass through here, so that a stall is told without the task that sets them.
    func advertise(_ labels: [Label]) throws(MeshError) {
        try Membership.validate(capabilities: labels)
        self.shared.withLock { shared in
            shared.labels = labels
            self.publish(shared)
        }
    }

    /// Until the task is cancelled.
    func run() async {
        let (returns, returned) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        startThread { self.watch { returned.yield() } }
        defer { self.shared.withLock { $0.isOver = true } }
        for await _ in returns {
            // Gossip tries its dead only twice a minute.
            let dead = await self.network.members().filter { $0.state == .dead }.map(\.description.endpoint)
            await self.network.greet(dead.shuffled().prefix(8).map { HostAndPort(host: $0.address, port: $0.port) })
        }
    }

    private func watch(onReturn: () -> Void) {
        var rule = StallRule()
        while !self.shared.withLock({ $0.isOver }) {
            let before = rule.state
            if before == .stalled {
                self.network.readMembers { members in self.shared.withLock { $0.answer = (members, .now) } }
            }
            let due = ContinuousClock.now + StallRule.interval
            // A signal ends a sleep early.
            while case let left = due - .now, left > .zero { usleep(UInt32(left.nanoseconds / 1_000)) }
            let answer = self.shared.withLock { $0.answer }
            let members = answer.flatMap { .now - $0.at < Self.answerLife ? $0.members : nil }
            let (hasWork, completed) = self.storage.progress
            rule.look(hasWork: hasWork, completed: completed, servers: members.map(self.servers))
            guard rule.state != before else { continue }
            self.enter(rule.state, after: before)
            if before == .away { onReturn() }
        }
    }

    private func servers(among members: [Member]) -> StallRule.Servers {
        let live = members.filter {
            ($0.state == .alive || $0.state == .suspect) && self.runtime.role(of: $0.description.id) != .withoutReplicas
        }
        let stalled = live.count { $0.capabilities.contains(Self.field) }
        return StallRule.Servers(working: live.count - stalled, stalled: stalled)
    }

    private func enter(_ state: StallRule.State, after before: StallRule.State) {
        self.shared.withLock { shared in
            shared.state = state
            self.publish(shared)
        }
        if state == .away || before == .away { self.network.setSilent(state == .away) }
        // The log may be on the disk that hangs.
        _ = tryStartThread { [logger = self.logger] in
            switch state {
            case .working: logger.notice("the disk works again")
            case .stalled: logger.error("the disk hangs: a write does not end", metadata: ["hint": "\(Self.fix)"])
            case .away: logger.critical("the disk still hangs: leaving this node's work to the other members")
            }
        }
    }

    private func publish(_ shared: Shared) {
        let labels = (shared.state == .working ? [] : [Self.field]) + shared.labels
        // The labels are valid already.
        try? self.network.advertise(Array(labels.prefix(CapabilityField.fieldsMax)))
    }
}
