package import MeshEngine

extension AgentService {
    package var sessions: Sessions { Sessions(service: self) }
    package var erasures: Erasures { Erasures(service: self) }
    package var auditLog: Audit { Audit(service: self) }
    package var usageReports: UsageReports { UsageReports(service: self) }
    package var deployments: Versions { Versions(service: self) }
    package var evaluations: Evaluations { Evaluations(service: self) }
    package var search: RunSearch { RunSearch(service: self) }
    package var retries: Retries {
        Retries(service: self) { try await self.questions.checkMayAnswer(for: $0, in: $1, $2) }
    }
    package var bulk: BulkCommands { BulkCommands(service: self) }
    package var workerChecks: WorkerChecks { WorkerChecks(service: self) }
    package var questions: Questions { Questions(service: self) }
    package var push: Webhooks { Webhooks(service: self) }
    package var scheduledRuns: ScheduledRuns { ScheduledRuns(service: self) }
    package var files: RunFiles { RunFiles(service: self) }
    package var workspaces: Workspaces { Workspaces(service: self) }
}
