internal import MeshCore
public import MeshMembership

/// What a run of the membership simulator is a function of.
public struct Scenario: Sendable {
    public enum Profile: String, CaseIterable, Sendable {
        case lan, local, wan

        public var configuration: Membership.Configuration {
            switch self {
            case .lan: .lan
            case .local: .local
            case .wan: .wan
            }
        }
        var link: LinkModel {
            switch self {
            case .lan: .lan
            case .local: .local
            case .wan: .wan
            }
        }
    }

    public typealias Faults = FaultChoice<FaultKind>

    public enum Start: String, CaseIterable, Hashable, Sendable {
        /// The first host makes the mesh, the others join through the seeds in the first seconds.
        case joining
        /// Everybody knows everybody before time begins, told by real push/pull frames; only the latecomers join.
        case converged
    }

    /// Hosts that others join through.
    public static let seedHosts = 3
    public static let membersMax = 20_000
    public static let capabilitiesMax = 16

    public var members = 32
    public var seed: UInt64 = 1
    public var duration = Duration.seconds(300)
    public var profile = Profile.lan
    public var start = Start.joining
    public var faults = Faults.only([])
    public var lifeguard = true
    /// Whether hosts report that a reconnection was refused.
    public var hardEvidence = true
    public var loss = Share.none
    /// Members stopped now and then.
    public var pausedMembers = 0
    /// Half of the members cut off from the other half for that long.
    public var partition: Duration?
    /// Processes killed for good.
    public var crashes = 0
    /// Dynamic fields that each member advertises.
    public var capabilities = 2
    /// The last so many hosts are behind routers that let no connection in.
    public var workstations = 0
    /// Makes the start a mass join: the first host is the only seed and starts this late, and all others start at once.
    public var seedDelay: Duration?
    public var mutation: Mutation?

    /// Replays a seed that was found with another size than the profile has.
    public var datagramBytesMax: Int?
    public var joinPauseMax: Duration?

    public init() {}

    public var configuration: Membership.Configuration {
        var configuration = self.profile.configuration
        configuration.lifeguard = self.lifeguard
        configuration.datagramBytesMax = self.datagramBytesMax ?? configuration.datagramBytesMax
        configuration.joinPauseMax = self.joinPauseMax ?? configuration.joinPauseMax
        self.mutation?.spoil(&configuration)
        return configuration
    }

    /// Faults begin when a healthy mesh must have formed.
    public var warmUntil: VirtualTime {
        .zero + (self.start == .converged ? .seconds(1) : self.profile.configuration.probeInterval * 20)
    }

    /// The quiet at the end: two push/pull intervals, the promise for a healed partition, after which all must agree.
    public var healAt: VirtualTime {
        max(self.warmUntil, .zero + (self.duration - self.profile.configuration.pushPullInterval * 2))
    }

    public static func durationMin(_ profile: Profile, start: Start) -> Duration {
        var scenario = Scenario()
        scenario.profile = profile
        scenario.start = start
        return (scenario.warmUntil - .zero) + profile.configuration.pushPullInterval * 2 + .seconds(1)
    }
}
