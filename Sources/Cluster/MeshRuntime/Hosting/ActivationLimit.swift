public import MeshCore
public import MeshMailboxes

/// A node's limit on activations. It ends idle ones, the longest idle first, and never delays a new one.
///
/// A census looks at every activation, so the node takes one only after `step` new ones. Each census makes room for
/// that many, which also lets their releases share entries of the log.
public struct ActivationLimit: Sendable {
    public let step: Int
    /// How many activations an eviction leaves.
    public let kept: Int

    public init(_ countMax: Int) {
        self.step = max(1, countMax / 32)
        self.kept = countMax - self.step + 1
    }

    /// The activations that have been idle since this instant or longer have to end. Nil if none has to, or can.
    public func cutoff(for census: ActivationCensus) -> Instant? {
        let excess = census.count - self.kept
        return excess > 0 ? census.idleSince.sorted().prefix(excess).last : nil
    }
}
