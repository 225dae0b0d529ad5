package import MeshEngine

extension AgentService {
    package var notes: Notes { Notes(service: self) }
    package var guardedSteps: GuardedSteps { GuardedSteps(service: self) }
}
