internal import MeshAPI
internal import MeshAgents
internal import MeshSandbox
internal import Synchronization

/// Finds out whether the node may advertise a sandbox.
final class SandboxProbe: Sendable {
    private enum Outcome { case untried, failed, worked }

    private let outcome = Mutex(Outcome.untried)

    var works: Bool { self.outcome.withLock { $0 == .worked } }
    /// False until the first trial has ended.
    var fails: Bool { self.outcome.withLock { $0 == .failed } }

    /// Returns when the first trial has ended, or after a few seconds.
    func awaitFirstTrial() async {
        let deadline = ContinuousClock.now + .seconds(5)
        while self.outcome.withLock({ $0 == .untried }), .now < deadline {
            guard (try? await Task.sleep(for: .milliseconds(20))) != nil else { return }
        }
    }

    /// Tries until it works, so that a package that is installed later needs no restart.
    func run() async {
        while await Sandbox.obstacle(in: nil) != nil {
            self.outcome.withLock { $0 = .failed }
            guard (try? await Task.sleep(for: .seconds(60))) != nil else { return }
        }
        self.outcome.withLock { $0 = .worked }
    }
}

extension NodeConfiguration {
    /// The files and directories that its settings come from or name.
    var paths: [String] {
        let named = Setting.all.filter { ["FILE", "DIR"].contains($0.placeholder) }.map { $0.show(self) }
        let read = self.origins.values.compactMap { if case .file(let path, _) = $0 { path } else { nil } }
        let credentials = Secrets.environment["CREDENTIALS_DIRECTORY"].map { [$0] } ?? []
        return Set(named + read + credentials).filter { !$0.isEmpty }.sorted()
    }
}
