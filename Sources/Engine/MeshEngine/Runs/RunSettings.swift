/// The part of a node's `AgentSettings` that a run actor's turns use.
package struct RunSettings: Sendable {
    let isEphemeral: Bool
    let lease: Duration
    let attemptsMax: Int
    let retryPause: Duration
    let stopGrace: Duration
    let stallPause: Duration
}
