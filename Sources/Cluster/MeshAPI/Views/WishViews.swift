// What `meshnode drain` and `meshnode settings` show. The names are those of the JSON, which is snake_case.
// swift-format-ignore-file: AlwaysUseLowerCamelCase

public import MeshCore
public import MeshPlacement

public struct DrainView: Codable, Sendable {
    public var id: String
    public var name: String
    /// `active`, `draining`, `drained`, `leaving` or `evicted`.
    public var state: String
    /// Why it is drained or was evicted.
    public var reason: String
    /// Partitions that it leads.
    public var leads: Int
    /// Partitions with a replica on it.
    public var replicas: Int
    /// Replicas among them that stay, since no other member could take them.
    public var kept: Int
    /// Actors that were placed on it and still run there. Only during a drain, and if it answers.
    public var actors: Int?

    public init(id: String, name: String, state: String, reason: String, leads: Int, replicas: Int, kept: Int) {
        self.id = id
        self.name = name
        self.state = state
        self.reason = reason
        self.leads = leads
        self.replicas = replicas
        self.kept = kept
    }

    public init(_ progress: DrainProgress, actors: Int?, id: NodeID, name: String) {
        let (state, reason) =
            switch progress.standing {
            case .active: ("active", "")
            case .draining(let reason): (progress.isSettled ? "drained" : "draining", reason)
            case .leaving: ("leaving", "")
            case .evicted(let reason): ("evicted", reason)
            }
        self.init(
            id: id.description, name: name, state: state, reason: reason, leads: progress.leads,
            replicas: progress.replicas, kept: progress.isSettled ? progress.wanted : 0)
        self.actors = actors
    }
}

/// What holds for the mesh as a whole.
public struct SettingsView: Codable, Sendable {
    /// The number of replicas per partition, provided that the mesh has enough members.
    public var replicas: Int
    /// A member that is dead for so long is replaced.
    public var replace_after_ms: Int64

    public init(_ settings: MeshSettings) {
        self.replicas = settings.replicas
        self.replace_after_ms = settings.replaceAfter.nanoseconds / 1_000_000
    }
}
