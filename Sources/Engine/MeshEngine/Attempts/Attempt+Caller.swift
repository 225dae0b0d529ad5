internal import MeshAPI
internal import MeshJournal
internal import MeshStore

// What the run's caller can take in place of the whole, real output.
extension Attempt {
    /// The caller is told if the answer was cut off. Beside a node of the previous release, no caller can say so.
    var acceptsPartialAnswer: Bool {
        self.record.tags?.acceptsPartial == true || !self.service.engine.mesh.supports(.currentFormats)
    }

    /// A parent or an actor goes on with the output, and would take `[redacted]` for the value.
    var isOutputForCode: Bool {
        let record = self.record
        let isJudged = record.tags?.evaluation?.path.isEmpty == true
        return (record.parent != nil || record.actor != nil) && !isJudged && !self.acceptsPartialAnswer
    }
}
