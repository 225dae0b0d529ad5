internal import MeshAPI
package import MeshJournal
internal import MeshRuns
internal import MeshStore

/// The run of a batch. It has its agent's name, and calls that agent as a child for each row.
package enum BatchRun {
    package static let kind = "Batch"
    package static let concurrencyDefault = 200
    /// The files of the row that this task starts.
    @TaskLocal static var files: Attachments?

    package static var agent: Agent {
        var agent = Agent(AgentContract(name: Self.kind)) { _ in .null }
        agent.function = { try await Self.execute($0, $1) }
        return agent
    }

    package static func key(ofRow index: Int) -> String { "row#\(index)" }

    /// The caller's rights are checked as for a direct start. The agent's timeout and gates apply only to the rows.
    package static func request(for start: RunStart, rows: BatchRows, in service: AgentService) throws -> RunRequest {
        let direct = try service.request(for: start, checksInput: false)
        var request = RunRequest(
            agent: start.agent, input: start.input, variables: start.variables,
            definition: StoredAgent(kind: Self.kind, spec: "{}"), retention: .milliseconds(direct.retention))
        request.owner = direct.owner
        request.tokensPerDay = direct.tokensPerDay
        request.tags = direct.tags
        request.budget = direct.budget
        request.delay = direct.delay
        request.attachments = rows.attachments
        request.tags?.isGuarded = nil
        request.inputDigest = digest(request.fingerprint, rows.fingerprint)
        return request
    }

    private static func execute(_ run: RunContext, _ attempt: Attempt) async throws -> JSONValue {
        guard let rows = attempt.record.rows, let limit = run.input["concurrency"]?.integer else { return .null }
        attempt.hideChildren()
        attempt.stopRecording()
        let budgets = attempt.service.engine.budgets
        let funding = Funding(attempt.record)
        var reader = try await rows.reader(through: attempt.actors)
        var open = 0
        var completed = 0
        var refusal = AccessError?.none
        try await withThrowingTaskGroup(of: Bool.self) { group in
            func wait(untilOpen count: Int) async throws {
                while open > count {
                    // The rows are the only branches meanwhile, so the run may park.
                    attempt.addBranches(-1)
                    if try await group.next() == true { completed += 1 }
                    open -= 1
                }
            }
            for index in 0..<rows.count {
                let key = Self.key(ofRow: index)
                let known = attempt.recordedStep(at: key)
                if let end = known?.end {
                    if end.error == nil { completed += 1 }
                    continue
                }
                try await wait(untilOpen: limit - 1)
                let isNew = known?.start.isWait != true
                if isNew, refusal == nil { refusal = try await budgets.refusal(of: funding) }
                guard !isNew || refusal == nil else { continue }
                let row = try await reader.row(index)
                let files = zip(row.files, row.contents).map {
                    ChatFile(name: $0.name, mediaType: $0.mediaType, bytes: Array($1))
                }
                let stored = files.isEmpty || !isNew ? nil : try await attempt.actors.store(files)
                open += 1
                attempt.addBranches(1)
                group.addTask { [input = row.input] in
                    do {
                        _ = try await Self.$files.withValue(stored) {
                            try await run.call(run.agent, input, variables: run.variables, key: key)
                        }
                        return true
                    } catch is AgentError { return false }
                }
            }
            try await wait(untilOpen: 0)
        }
        guard completed < rows.count else { return ["rows": .integer(completed)] }
        // The last rows may have begun within the budget.
        if refusal == nil { refusal = try? await budgets.refusal(of: funding) }
        let hint = "'meshnode runs retry \(run.id)' runs only the rows that have not completed"
        if let refusal { throw AgentError(refusal.code.rawValue, refusal.message, hint: "\(refusal.hint); \(hint)") }
        throw AgentError("rows_failed", "\(rows.count - completed) of \(counted(rows.count, "row")) failed", hint: hint)
    }
}
