internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
package import MeshRuns
internal import Synchronization

/// Keeps the account of what one step's sandbox sends.
package final class StepNetwork: Sendable {
    private struct State {
        var next = 0
        /// Those that the journal has.
        var writes: [NetworkWrite] = []
        var use = NetworkUse()
    }

    private static let refusalsMax = 8
    private static let branchesMax = 8
    private static let lengthMax = (method: 32, url: 400, branch: 150, refusal: 1_000)

    private let attempt: Attempt
    private let key: String
    /// Of earlier runs' writes. Only an attempt's first command has it.
    private let notice: String?
    private let state = Mutex(State())

    package init(of step: RunStep, in workspace: Workspace) {
        self.attempt = workspace.attempt
        self.key = step.key
        let isFirst = self.attempt.effects.withLock { $0.claimWritesNotice() }
        self.notice = isFirst ? self.attempt.writesNotice(for: step.key) : nil
    }

    /// Whether there is more to say than the program itself has seen.
    package var hasTrouble: Bool {
        self.notice != nil
            || self.state.withLock { !$0.use.refusals.isEmpty || $0.writes.contains { $0.status == nil } }
    }

    /// A result with the writes before it, since a list of calls shows only its start, and the refusals after it.
    package func annotating(_ result: String) -> String {
        let state = self.state.withLock { $0 }
        let writes = state.writes.isEmpty ? [] : ["[\(state.writes.note)]"]
        let notes = state.use.refusals + [self.notice].compactMap(\.self)
        return (writes + [result] + notes.map { "[\($0)]" }).joined(separator: "\n")
    }

    /// Executes the part of the step that may use the network. Its error names the writes and the refusals.
    package func recording<Value>(_ body: () async throws -> Value) async throws -> Value {
        defer {
            let state = self.state.withLock { $0 }
            if state.next > 0 || !state.use.reads.isEmpty || !state.use.refusals.isEmpty {
                self.attempt.effects.withLock { $0.note(state.use, at: self.key) }
            }
        }
        do { return try await body() } catch {
            guard !Task.isCancelled, !self.annotating("").isEmpty else { throw error }
            self.attempt.abandon(ifMeshFailed: error)
            var told = AgentError(wrapping: error)
            told.message = self.annotating(told.message)
            throw told
        }
    }

    /// Returns the write's number once the journal has it, and no other attempt can have taken the run.
    package func willWrite(method: String, url: String, branches: [String]) async throws -> Int {
        guard self.attempt.record.lineage?.begun?.contains(Lineage.everyStep) != true else {
            throw AgentError(.outcomeUnknown, "this run repeats an earlier one, which may have sent it already")
        }
        let number = self.state.withLock { state in
            defer { state.next += 1 }
            return state.next
        }
        var names = branches.prefix(Self.branchesMax).map { self.shown($0, upTo: Self.lengthMax.branch) }
        if branches.count > names.count { names.append("and \(branches.count - names.count) more") }
        let write = NetworkWrite(
            number: number, method: self.shown(method, upTo: Self.lengthMax.method),
            url: self.shown(url, upTo: Self.lengthMax.url), branches: names.isEmpty ? nil : names)
        self.attempt.notePossibleEffect()
        try await self.commit(write)
        try await self.attempt.holdLease()
        return number
    }

    /// If the status cannot be recorded, the attempt is over, and the outcome stays unknown.
    package func didWrite(_ number: Int, status: Int) async {
        guard var write = self.state.withLock({ $0.writes.first { $0.number == number } }) else { return }
        write.status = status
        try? await self.commit(write)
    }

    package func didRead(from host: String) { self.state.withLock { $0.use.reads[host, default: 0] += 1 } }

    package func didRefuse(_ explanation: String) {
        let text = self.shown(explanation, upTo: Self.lengthMax.refusal)
        self.state.withLock { state in
            let known = state.use.refusals
            guard known.count <= Self.refusalsMax, !known.contains(text) else { return }
            state.use.refusals.append(known.count < Self.refusalsMax ? text : "further requests were refused")
        }
    }

    private func commit(_ write: NetworkWrite) async throws {
        if planted(.lateWriteRecord), write.status == nil { return self.state.withLock { $0.writes.add(write) } }
        try await self.attempt.commit(.write(attempt: self.attempt.number, step: self.key, write: write))
        self.state.withLock { $0.writes.add(write) }
    }

    private func shown(_ text: String, upTo bytes: Int) -> String {
        let whole = self.attempt.teamsRedactor(forStepOfKind: .tool).redact(Secrets.redactor.redact(text))
        return whole.utf8.count > bytes ? whole.start(bytes: bytes) + "…" : whole
    }
}
