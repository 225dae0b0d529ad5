internal import MeshAPI

extension RunEnd {
    /// Nodes and SDKs up to 0.2.0 do not name the step that has failed a run, but pass its message on unchanged.
    func guessFailedStep(among steps: [RunHistory.Step]) -> Int? {
        self.error.flatMap { error in steps.lastIndex { $0.end?.error?.message == error.message } }
    }
}
