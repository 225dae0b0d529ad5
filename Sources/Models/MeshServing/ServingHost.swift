public import MeshMembership
public import MeshWorkers

/// What serving needs from the daemon besides the mesh.
public protocol ServingHost: Sendable {
    /// An absolute path.
    var dataDirectory: String { get }
    var boot: UInt64 { get }
    var guardian: OrphanGuard { get }
    /// How many more bytes the data directory may take, if that is known.
    var diskRoom: Int? { get }
    /// From the latest reading.
    var gpus: [GPUDevice] { get }
    /// The UUIDs of the devices that two successful readings in a row have lacked.
    var lostGPUs: Set<String> { get }

    /// Returns when `gpus` comes from a reading that began after the call, or when the driver does not answer.
    func readGPUs() async
    /// All members that gossip knows, also dead ones.
    func members() async -> [Member]
}

/// The mesh-wide figures of a `kind: Worker`.
public struct WorkerDemand: Sendable {
    /// Runs that wait or execute.
    public var runs: Int
    /// What decides the number of replicas. It is at least `runs`.
    public var depth: Int
    /// Its processes that are connected and take work.
    public var attached: Int
    /// It has registered its agents at least once.
    public var isKnown: Bool

    public init(runs: Int, depth: Int, attached: Int, isKnown: Bool) {
        self.runs = runs
        self.depth = depth
        self.attached = attached
        self.isKnown = isKnown
    }
}
