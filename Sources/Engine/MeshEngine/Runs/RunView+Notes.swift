internal import MeshAPI
package import MeshJournal
internal import MeshRuns

extension RunView {
    /// An open run of a paused mesh or queue waits for that above all. A caller that gets no `waitingFor` gets none here.
    package func noting(pauseOf engine: Engine) -> RunView {
        var view = self
        if self.status == .pending, engine.isPaused(self.agent) {
            view.waitingFor? = "the end of its queue's pause ('meshnode queue resume \(self.agent)')"
            view.waitReason = WaitReason.paused.rawValue
        }
        if engine.mesh.isPaused, !self.status.isFinal {
            view.waitingFor? = Self.pauseText
            view.waitReason = WaitReason.paused.rawValue
        }
        return view
    }
}
