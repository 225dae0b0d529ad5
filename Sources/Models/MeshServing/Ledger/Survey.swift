internal import MeshCapabilities
internal import MeshMembership

/// The work that waits for a deployment, or is in progress.
struct Demand: Codable, Hashable, Sendable {
    var depth = 0
    /// The part of `depth` that has no replica yet.
    var waiting = 0
    /// Milliseconds since the last request ended.
    var idleFor: UInt64?
    /// A worker has not registered its agents yet.
    var needsRegistration = false

    mutating func add(_ other: Demand) {
        self.depth += other.depth
        self.waiting += other.waiting
        self.idleFor = [self.idleFor, other.idleFor].compactMap(\.self).min()
    }
}

/// What a node says about itself when asked. Gossip is too slow for free memory and for load.
struct NodeReport: Codable, Sendable {
    struct Activity: Codable, Sendable {
        /// What a starting replica is doing.
        var progress = ""
        var requests = 0
        var tokensPerSecond: Double?
        /// The code that a worker serves.
        var code: Set<AgentCode> = []
        /// It is kept, and has not taken new runs for a while.
        var isRetired: Bool?
        /// See `EarlierRevision.definition`.
        var definition: String?
        var fit: EngineFit?
    }

    var boot: UInt64
    /// A digest of the deployments that it knows.
    var definitions: UInt64 = 0
    var isDraining = false
    var isPaused: Bool?
    var devices: [GPUDevice] = []
    var demand: [String: Demand] = [:]
    var replicas: [Int: Activity] = [:]
    /// The checksums of the pinned files that it has.
    var cached: Set<String>?
}

/// The members and the load at one moment.
struct Survey: Sendable {
    struct Site: Sendable {
        var id: String
        var boot: UInt64
        var state = MemberState.alive
        var facts: MemberFacts
        /// Nil if the member did not answer.
        var report: NodeReport?
        var takesOnlyAskedWork = false

        var isGone: Bool { self.state == .dead || self.state == .left }

        /// From gossip, if the member did not answer.
        var devices: [GPUDevice] {
            self.report?.devices ?? GPUDevice.all(in: self.facts.capabilities.map { Label($0, $1) })
        }
    }

    var now: UInt64
    var sites: [Site]
    var demand: [String: Demand] = [:]
    /// Each worker's runs that wait or execute. Its demand can be higher, to keep a replica.
    var workerRuns: [String: Int] = [:]
    /// Counted after the reports were made. Nil in most rounds.
    var openRuns: [AgentCode: Int]?

    func site(_ id: String) -> Site? { self.sites.first { $0.id == id } }

    /// The ids of the nodes that have one of the site's cards, and its own.
    func nodes(sharingCardsWith site: Site) -> [String] {
        let uuids = Set(site.devices.compactMap(\.uuid))
        return [site.id] + self.sites.filter { !uuids.isDisjoint(with: $0.devices.compactMap(\.uuid)) }.map(\.id)
    }

    /// Gives each card the most free memory that any node reports for it.
    ///
    /// When a replica ends, only its own node reads the card at once. Another would take that memory for foreign use.
    func sharingReadings() -> Survey {
        let readings = self.sites.flatMap { $0.report?.devices ?? [] }.compactMap { device in
            device.uuid.map { ($0, device.free) }
        }
        let free = Dictionary(readings) { max($0, $1) }
        var survey = self
        for (index, site) in self.sites.enumerated() {
            for (number, device) in (site.report?.devices ?? []).enumerated() {
                survey.sites[index].report?.devices[number].free = device.uuid.flatMap { free[$0] } ?? device.free
            }
        }
        return survey
    }
}
