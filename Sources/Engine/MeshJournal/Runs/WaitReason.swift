internal import MeshAPI
internal import MeshRuns
internal import MeshStore

/// Why an open run cannot go on, in one word. Unlike `WaitingText` it names nothing, so a browser may read it.
package enum WaitReason: String {
    /// A model's provider is down, overloaded or at a limit.
    case model
    /// Other runs hold its session, or the slots of a limit.
    case queue
    /// No worker or node has taken it.
    case worker
    case delay
    case stalled
    case paused

    /// Nil while the run executes, or waits for one of its own steps.
    package init?(of record: RunRecord) {
        guard let open = record.open, open.hold == nil, record.joined == nil else { return nil }
        if case .delayed = open.phase {
            self = .delay
        } else if open.awaitedGate != nil {
            self = .queue
        } else if open.stall != nil {
            self = .stalled
        } else if open.claim == nil, !open.isParked {
            self = .worker
        } else if open.providers?.calls.isEmpty == false {
            self = .model
        } else {
            return nil
        }
    }
}
