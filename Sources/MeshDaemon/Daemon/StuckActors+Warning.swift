internal import MeshAPI
internal import MeshMailboxes
internal import MeshRuntime

extension StuckActors {
    /// A path may name a person, and a reason may quote a program, so both are left out unless `isDetailed`.
    func warning(isDetailed: Bool, lacksWorkers: Bool) -> Warning {
        let subject = counted(self.count, "actor") + (self.definition.isEmpty ? "" : " of \(self.definition)")
        let text = "\(subject) \(self.count == 1 ? "is" : "are") stuck with \(counted(self.messages, "message"))"
        let path = isDetailed ? self.path : "PATH"
        let fix =
            switch self.cause {
            case .undefined:
                "apply their definition or start their worker, or remove each with 'meshnode state delete \(path)'"
            case .blocked where lacksWorkers: "start a worker; 'meshnode actors --stuck' lists them"
            case .blocked where self.delay == .worker:
                "this backlog ends sooner with more workers; 'meshnode actors --stuck' lists them"
            case .blocked where self.delay == .receiver:
                "they go on when their receivers have caught up; 'meshnode actors --stuck' names those"
            case .blocked where self.delay == .calls:
                "send less, or spread the calls over more actors and workers; 'meshnode actors --stuck' lists them"
            case .blocked: "'meshnode actors --stuck' lists them, each with its cause"
            case .longTurn: "'meshnode actors retry \(path)' cuts the turn off, and 'skip' gives its message up"
            case .failing:
                "'meshnode actors --stuck' shows the errors, and 'meshnode actors skip \(path)' gives the message up"
            }
        return Warning(isDetailed ? "\(text) (\(self.path): \(self.sentence))" : text, fix: fix)
    }
}
