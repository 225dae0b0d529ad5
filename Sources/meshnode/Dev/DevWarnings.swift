internal import MeshAPI
internal import MeshDaemon
internal import Synchronization

/// Holds back the warnings of definitions while the project's workers start, since a function that no worker has
/// registered yet would be one of them.
final class DevWarnings: Sendable {
    private enum State {
        case holding(SkillDirectories?)
        case released
    }

    private let state: Mutex<State>

    init(hasWorkers: Bool) { self.state = Mutex(hasWorkers ? .holding(nil) : .released) }

    /// The definitions that were applied from these files, without their warnings until `release`.
    func filter(_ definitions: [DefinitionView], of files: SkillDirectories) -> [DefinitionView] {
        self.state.withLock { state in
            guard case .holding = state else { return definitions }
            let hasWarnings = definitions.contains { $0.warnings?.isEmpty == false }
            state = .holding(hasWarnings ? files : nil)
            return definitions.map { definition in
                var definition = definition
                definition.warnings = nil
                return definition
            }
        }
    }

    /// Prints the warnings that still hold.
    func release(in mesh: DevMesh) async {
        guard case .holding(let files?) = self.state.withLock({ exchange(&$0, with: .released) }) else { return }
        let definitions = try? await mesh.withClient {
            try await $0.apply(files, isDryRun: true, isWatched: true).definitions
        }
        for definition in definitions ?? [] {
            for warning in definition.warnings ?? [] { printLine(printable("warning: \(definition.name): \(warning)")) }
        }
    }
}
