/// Tells a worker in which order the function has seen its recorded outcomes (docs/reference/worker-protocol.md).
package struct RecordedOrder: Codable, Sendable {
    /// The keys of the steps that have ended, by position.
    package var ended: [String] = []
    /// Those of them that the function need not ask for.
    package var optional: [String] = []
    /// The keys of the steps that have begun, and not ended.
    package var open: [String] = []
    /// How many of `ended` came before the start of the latest step, so that an earlier execution has seen them.
    package var seen = 0
    /// How many of `ended` a retry has copied.
    package var copied = 0
    /// How many frames `note` follow.
    package var notes = 0
    /// Every execution has followed the journal's order. Otherwise that order is only the likely one.
    package var exact = true

    package init() {}
}
