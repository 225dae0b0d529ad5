public import MeshPlacement

/// What an operator wants of the drain of a member.
public enum DrainRequest: Hashable, Sendable {
    /// Only to know how far it is.
    case look
    case begin(reason: String)
    case cancel
}

/// How far a member has given away what it has, as the leader of the meta group knows.
public struct DrainProgress: Hashable, Sendable {
    public var standing: AdmittedMember.Standing
    /// Partitions that it leads.
    public var leads = 0
    /// Partitions with a replica on it.
    public var replicas = 0
    /// Those among them that shall stay there, since no other member could take them.
    public var wanted = 0
    public var isVoterOfMeta: Bool
    /// Nothing more is to be moved, or can be.
    public var isSettled = false

    public init(standing: AdmittedMember.Standing, isVoterOfMeta: Bool) {
        self.standing = standing
        self.isVoterOfMeta = isVoterOfMeta
    }
}
