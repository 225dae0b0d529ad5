/// The kinds of fault that a simulated run may have.
public enum FaultChoice<Kind: Hashable & Sendable>: Hashable, Sendable {
    case only(Set<Kind>)
    /// Each kind with probability one half.
    case swarm
}
