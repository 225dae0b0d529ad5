/// Which replicas exist, where they run, and what they reserve. This is replicated state and a stored format.
///
/// The reservations on a device never exceed its memory, whatever changes are proposed. Times are in milliseconds
/// since 1970.
struct Ledger: Codable, Hashable, Sendable {
    struct Replica: Codable, Hashable, Sendable {
        var id = 0
        /// The key of its deployment.
        var key: String
        var revision: String
        var node: String
        /// A replica ends with the daemon that started it.
        var boot: UInt64
        /// Such as `gpu.0` or `gpu.1.mig.2`.
        var devices: [String] = []
        /// Reserved on each device, until the replica is released.
        var bytes = 0
        /// Why it was placed there, or why it is stopping.
        var reason = ""
        var createdAt: UInt64 = 0
        var readyAt: UInt64?
        var isStopping = false
        /// It was replaced, and stays only for the open runs of its code.
        var isKept: Bool?
        /// It fetches its files, and gets its devices with `Change.assign`.
        var awaitsDevices: Bool?
        /// Set once it has its files.
        var need: GPUNeed?
        var assignedAt: UInt64?
        /// Of those of its devices that have one.
        var uuids: [String]?

        var isUnassigned: Bool { self.awaitsDevices == true }
        var isReady: Bool { self.readyAt != nil && !self.isStopping }
        var isStarting: Bool { self.readyAt == nil && !self.isStopping }

        /// Nodes on one machine know a device by the same UUID.
        func sharesDevice(with other: Replica) -> Bool {
            self.node == other.node && !Set(self.devices).isDisjoint(with: other.devices)
                || !Set(self.uuids ?? []).isDisjoint(with: other.uuids ?? [])
        }
    }

    /// The recent failures of one revision on one node.
    struct Failure: Codable, Hashable, Sendable {
        var key: String
        var revision: String
        var node: String
        var count: Int
        var at: UInt64
        var reason: String
        /// The last replica there became ready.
        var hasStarted: Bool

        var retryAt: UInt64 { self.at + min(1_000 << UInt64(min(self.count - 1, 10)), 300_000) }
    }

    /// What a revision needs on one node, as a replica there last reported it.
    struct KnownNeed: Codable, Hashable, Sendable {
        var revision: String
        var node: String
        var boot: UInt64
        var need: GPUNeed
        var at: UInt64
    }

    enum Change: Codable, Hashable, Sendable {
        /// `capacities` has the total memory of each of the replica's devices.
        case reserve(replica: Replica, capacities: [Int])
        case need(id: Int, need: GPUNeed)
        case assign(id: Int, cards: [Card], bytes: Int)
        /// The engine has taken more than its reservation, which grows as far as the cards have room.
        case raise(id: Int, cards: [Card], bytes: Int)
        case identify(id: Int, uuids: [String])
        case ready(id: Int)
        case keep(id: Int)
        /// Adds or replaces it. One without code is removed.
        case remember(earlier: EarlierRevision)
        case stop(id: Int, reason: String)
        /// Stops it only if another replica of its deployment is ready. Nodes cannot check that without a race.
        case stopIfSpare(id: Int, reason: String)
        /// The process is gone. With `failure`, nobody had asked it to end.
        case release(id: Int, failure: String?)
        /// The first pin of a source wins. A pin of another source replaces it.
        case pin(key: String, pin: WeightsPin)
        /// The source has changed.
        case unpin(key: String)
        /// The definition was deleted.
        case forget(key: String)
    }

    static let replicasMax = 1_024
    private static let failuresMax = 128
    private static let knownNeedsMax = 64
    private static let failureLife: UInt64 = 1_800_000
    /// The backoff starts again after a replica has been ready for this long.
    private static let stableAfter: UInt64 = 60_000

    /// Counts the changes that had an effect.
    private(set) var version = 0
    /// Ordered by id.
    private(set) var replicas: [Replica] = []
    /// The oldest first.
    private(set) var failures: [Failure] = []
    /// For each key, the last revision that became ready.
    private(set) var started: [String: String] = [:]
    private(set) var earlier: [EarlierRevision]?
    /// By key.
    private(set) var pins: [String: WeightsPin]?
    /// By key.
    private(set) var needs: [String: [KnownNeed]]?

    /// The keys of which it has a history, until they are forgotten.
    var remembered: Set<String> {
        Set(self.started.keys).union(self.failures.map(\.key)).union((self.earlier ?? []).map(\.key))
            .union((self.pins ?? [:]).keys).union((self.needs ?? [:]).keys)
    }

    func pin(of key: String) -> WeightsPin? { self.pins?[key] }

    /// Nil if the pin belongs to an earlier source.
    func pin(of deployment: Deployment) -> WeightsPin? {
        self.pin(of: deployment.key).flatMap { $0.source == HubSources(deployment)?.name ? $0 : nil }
    }

    /// They expire like failures unless a replica confirms them, since a local file or the engine may have been replaced.
    func knownNeeds(of deployment: Deployment, at now: UInt64) -> [KnownNeed] {
        let confirming = self.replicas(of: deployment.key).filter {
            $0.revision == deployment.revision && $0.need != nil
        }
        return (self.needs?[deployment.key] ?? []).filter { known in
            known.revision == deployment.revision
                && (now < known.at + Self.failureLife || confirming.contains { $0.node == known.node })
        }
    }

    func earlier(of key: String) -> [EarlierRevision] { self.earlier?.filter { $0.key == key } ?? [] }

    func earlier(of replica: Replica) -> EarlierRevision? {
        self.earlier(of: replica.key).first { $0.revision == replica.revision }
    }

    func replicas(of key: String) -> [Replica] { self.replicas.filter { $0.key == key } }

    func replicas(on device: String, of node: String, boot: UInt64) -> [Replica] {
        self.replicas.filter { $0.node == node && $0.boot == boot && $0.devices.contains(device) }
    }

    func failures(of deployment: Deployment, at now: UInt64) -> [Failure] {
        self.failures.filter {
            $0.key == deployment.key && $0.revision == deployment.revision && now < $0.at + Self.failureLife
        }
    }

    /// Returns whether the change had an effect. Only `reserve` has one when it is repeated.
    @discardableResult
    mutating func apply(_ change: Change, at now: UInt64) -> Bool {
        switch change {
        case .reserve(var replica, let capacities):
            guard self.replicas.count < Self.replicasMax, self.fits(replica, capacities) else { return false }
            replica.id = self.version + 1
            replica.createdAt = now
            self.replicas.append(replica)
            for (device, capacity) in zip(replica.devices, capacities) {
                assert(
                    self.replicas(on: device, of: replica.node, boot: replica.boot).bytes <= capacity,
                    "the reservations on \(device) of \(replica.node) exceed its \(capacity) bytes")
            }
        case .need(let id, let need):
            guard self.record(need, of: id, at: now) else { return false }
        case .assign(let id, let cards, let bytes):
            guard self.assign(cards, bytes: bytes, to: id, at: now) else { return false }
        case .raise(let id, let cards, let bytes):
            guard let index = self.replicas.firstIndex(where: { $0.id == id }), case let replica = self.replicas[index],
                cards.map(\.name) == replica.devices,
                let room = cards.map({ self.room(on: $0, of: replica.node, boot: replica.boot, without: [id]) }).min(),
                min(bytes, room) > replica.bytes
            else { return false }
            self.replicas[index].bytes = min(bytes, room)
        case .identify(let id, let uuids):
            guard let index = self.replicas.firstIndex(where: { $0.id == id && $0.uuids == nil }) else { return false }
            self.replicas[index].uuids = uuids
        case .ready(let id):
            guard let index = self.replicas.firstIndex(where: { $0.id == id && $0.isStarting && !$0.isUnassigned })
            else { return false }
            self.replicas[index].readyAt = now
            let replica = self.replicas[index]
            if replica.isKept != true { self.started[replica.key] = replica.revision }
            if let failure = self.failureIndex(of: replica) { self.failures[failure].hasStarted = true }
        case .keep(let id):
            guard let index = self.replicas.firstIndex(where: { $0.id == id && $0.isReady && $0.isKept != true })
            else { return false }
            self.replicas[index].isKept = true
            self.replicas[index].reason = "it stays until the runs of its version have ended"
        case .remember(let earlier):
            guard self.remember(earlier) else { return false }
        case .stop(let id, let reason):
            guard let index = self.replicas.firstIndex(where: { $0.id == id && !$0.isStopping }) else { return false }
            self.replicas[index].isStopping = true
            self.replicas[index].reason = reason
        case .stopIfSpare(let id, let reason):
            guard let key = self.replicas.first(where: { $0.id == id })?.key,
                self.replicas(of: key).contains(where: { $0.isReady && $0.id != id })
            else { return false }
            return self.apply(.stop(id: id, reason: reason), at: now)
        case .release(let id, let failure):
            guard let index = self.replicas.firstIndex(where: { $0.id == id }) else { return false }
            self.recordEnd(of: self.replicas.remove(at: index), failure: failure, at: now)
        case .pin(let key, let pin):
            guard self.pin(of: key)?.source != pin.source else { return false }
            self.pins = (self.pins ?? [:]).merging([key: pin]) { $1 }
        case .unpin(let key):
            guard self.pins?.removeValue(forKey: key) != nil else { return false }
        case .forget(let key):
            guard self.remembered.contains(key) else { return false }
            self.started[key] = nil
            self.pins?[key] = nil
            self.needs?[key] = nil
            self.failures.removeAll { $0.key == key }
            self.earlier?.removeAll { $0.key == key }
        }
        self.version += 1
        return true
    }

    private mutating func remember(_ earlier: EarlierRevision) -> Bool {
        let before = self.earlier ?? []
        var after = before.filter { $0.key != earlier.key || $0.revision != earlier.revision }
        if !earlier.code.isEmpty { after.append(earlier) }
        guard Set(after) != Set(before), after.count <= EarlierRevision.countMax else { return false }
        self.earlier = after
        return true
    }

    private func unassignedIndex(of id: Int) -> Int? {
        self.replicas.firstIndex { $0.id == id && $0.isUnassigned && !$0.isStopping }
    }

    private mutating func record(_ need: GPUNeed, of id: Int, at now: UInt64) -> Bool {
        guard let index = self.unassignedIndex(of: id), self.replicas[index].need == nil else { return false }
        self.replicas[index].need = need
        let replica = self.replicas[index]
        var known = (self.needs?[replica.key] ?? []).filter {
            $0.revision == replica.revision && $0.node != replica.node
        }
        known.append(KnownNeed(revision: replica.revision, node: replica.node, boot: replica.boot, need: need, at: now))
        self.needs = (self.needs ?? [:]).merging([replica.key: Array(known.suffix(Self.knownNeedsMax))]) { $1 }
        return true
    }

    private mutating func assign(_ cards: [Card], bytes: Int, to id: Int, at now: UInt64) -> Bool {
        guard let index = self.unassignedIndex(of: id) else { return false }
        var replica = self.replicas[index]
        let hasRoom = cards.allSatisfy {
            bytes == 0 || bytes <= self.room(on: $0, of: replica.node, boot: replica.boot)
        }
        guard bytes >= 0, hasRoom, Set(cards.map(\.name)).count == cards.count else { return false }
        replica.awaitsDevices = nil
        replica.assignedAt = now
        replica.devices = cards.map(\.name)
        replica.uuids = cards.compactMap(\.uuid)
        replica.bytes = bytes
        self.replicas[index] = replica
        return true
    }

    private func fits(_ replica: Replica, _ capacities: [Int]) -> Bool {
        replica.bytes >= 0 && capacities.count == replica.devices.count
            && Set(replica.devices).count == replica.devices.count
            && zip(replica.devices, capacities).allSatisfy { device, capacity in
                replica.bytes <= capacity - self.replicas(on: device, of: replica.node, boot: replica.boot).bytes
            }
    }

    private func failureIndex(of replica: Replica) -> Int? {
        self.failures.firstIndex { $0.key == replica.key && $0.revision == replica.revision && $0.node == replica.node }
    }

    private mutating func recordEnd(of replica: Replica, failure: String?, at now: UInt64) {
        self.failures.removeAll { now >= $0.at + Self.failureLife }
        let wasStable = replica.readyAt.map { now >= $0 + Self.stableAfter } ?? false
        guard failure != nil || wasStable else { return }
        let earlier = self.failureIndex(of: replica).map { self.failures.remove(at: $0).count } ?? 0
        guard let failure else { return }
        self.failures.append(
            Failure(
                key: replica.key, revision: replica.revision, node: replica.node, count: wasStable ? 1 : earlier + 1,
                at: now, reason: String(decoding: failure.utf8.prefix(2_000), as: UTF8.self),
                hasStarted: replica.readyAt != nil))
        self.failures = self.failures.suffix(Self.failuresMax)
    }
}

extension [Ledger.Replica] {
    /// What they reserve on a device that they all use.
    var bytes: Int { self.reduce(0) { $0 + $1.bytes } }
}
