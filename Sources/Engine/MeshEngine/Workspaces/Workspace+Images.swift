internal import MeshAPI
internal import MeshJournal
package import MeshRuns
internal import Synchronization

extension Workspace {
    private static let imageKind = StepKind("image")

    /// The digest that a sandbox's image has for this run. The first call records it in a step inside its own.
    package func digest(ofImage name: String, for step: RunStep, resolve: () async throws -> String) async throws
        -> String
    {
        if let known = self.shared.images.withLock({ $0[name] }) { return known }
        let recorded = self.attempt.history.steps.values
            .filter { $0.start.kind == Self.imageKind && $0.start.name == name }
            .sorted { $0.index < $1.index }.compactMap { $0.end?.result?.value.string }.first
        let digest = if let recorded { recorded } else { try await resolve() }
        if recorded == nil {
            var start = StepStart(key: step.key + "/image", kind: Self.imageKind, name: name)
            start.isInner = true
            self.attempt.observer.mark(&start)
            _ = try await self.attempt.executeLazily(start) { _ in StepResult(.string(digest)) }
        }
        self.shared.images.withLock { $0[name] = digest }
        return digest
    }

    /// The run uses an image that its tag may no longer stand for.
    package func warn(ofCachedImage digest: String, because reason: String) async {
        await self.attempt.warn("the run uses the node's cached image \(digest.prefix(19)), because \(reason)")
    }
}
