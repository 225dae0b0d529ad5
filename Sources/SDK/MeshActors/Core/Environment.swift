internal import Logging
internal import Synchronization

/// What the actors of one system share.
final class Environment: Sendable {
    let configuration: ActorSystem.Configuration
    let logger: Logger
    let deadLetters: DeadLetters
    private let lastName = Atomic(0)

    init(_ configuration: ActorSystem.Configuration, logger: Logger) {
        self.configuration = configuration
        self.logger = logger
        self.deadLetters = DeadLetters(limit: configuration.deadLetterLimit)
    }

    /// Returns a name that users cannot choose.
    func generateName() -> String { "$\(self.lastName.add(1, ordering: .relaxed).newValue)" }
}
