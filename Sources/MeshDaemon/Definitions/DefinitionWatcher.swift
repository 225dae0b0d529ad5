package import MeshAPI
package import MeshCore

/// Applies the definitions of a directory, and applies them again when its files change. It never deletes one.
///
/// It polls the files' contents, which also works on network file systems and for editors that save by renaming.
package struct DefinitionWatcher: Sendable {
    private typealias Snapshot = Result<SkillDirectories, MeshError>

    private static let retryInterval = Duration.seconds(1)
    /// Long, because each read that is given up leaves a thread behind.
    private static let readTimeout = Duration.seconds(600)

    private let directory: String
    private let interval: Duration

    package init(directory: String, interval: Duration) {
        self.directory = directory
        self.interval = interval
    }

    /// Runs until the task is cancelled. `report` gets the result of each change: all definitions, or the error.
    package func run(
        apply: (SkillDirectories) async throws -> [DefinitionView],
        report: (Result<[DefinitionView], MeshError>) -> Void
    ) async {
        var previous: Snapshot?
        var handled: Snapshot?
        var lastFailure: (snapshot: Snapshot, error: MeshError)?
        while !Task.isCancelled {
            let snapshot = await self.snapshot()
            var pause = self.interval
            // A change must be seen twice, so that a half-written file is not applied.
            if snapshot != handled, snapshot == previous ?? snapshot {
                do {
                    let read = try snapshot.get()
                    report(.success(read.files.files.isEmpty ? [] : try await apply(read)))
                    handled = snapshot
                    lastFailure = nil
                } catch {
                    guard !Task.isCancelled else { return }
                    let error = MeshError(wrapping: error)
                    if lastFailure?.snapshot != snapshot || lastFailure?.error != error { report(.failure(error)) }
                    lastFailure = (snapshot, error)
                    // Other errors can end without a change of the files: a lost quorum, or a path that is taken.
                    let isFinal = error.code == .invalidArgument || error.code == .tooLarge
                    handled = isFinal ? snapshot : nil
                    if !isFinal { pause = Self.retryInterval }
                }
            }
            previous = snapshot
            try? await Task.sleep(for: pause)
        }
    }

    private func snapshot() async -> Snapshot {
        let snapshot = await onThread(within: Self.readTimeout) {
            Result { try SkillDirectories(of: DefinitionDirectory.read(self.directory)) }.mapError(
                MeshError.init(wrapping:))
        }
        return snapshot ?? .failure(MeshError(.unavailable, "reading \(self.directory) does not finish"))
    }
}

extension MeshError {
    fileprivate init(wrapping error: any Error) { self = error as? MeshError ?? MeshError(.unavailable, "\(error)") }
}
