/// The part of a node's `AgentSettings` that a run actor's turns use.
package struct RunSettings: Sendable {
    package let isEphemeral: Bool
    package let lease: Duration
    package let attemptsMax: Int
    package let retryPause: Duration
    package let stopGrace: Duration
    package let stallPause: Duration

    package init(
        isEphemeral: Bool, lease: Duration, attemptsMax: Int, retryPause: Duration, stopGrace: Duration,
        stallPause: Duration
    ) {
        self.isEphemeral = isEphemeral
        self.lease = lease
        self.attemptsMax = attemptsMax
        self.retryPause = retryPause
        self.stopGrace = stopGrace
        self.stallPause = stallPause
    }
}
