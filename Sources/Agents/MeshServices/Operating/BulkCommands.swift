package import MeshAPI
package import MeshCore
package import MeshEngine
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// One action on all runs that match a filter.
package struct BulkCommand: Sendable {
    package enum Action: String, CaseIterable, Sendable {
        /// Cancels the open runs.
        case cancel
        /// Retries the failed runs, or the canceled or the stalled ones if the filter says so. Ended children go with
        /// their parents.
        case retry
        /// Deletes the runs that have ended.
        case delete
    }

    package struct Outcome: Codable, Sendable {
        package struct Failure: Codable, Sendable {
            package var run: String
            package var error: AgentError
        }

        /// The runs that it has changed, or would change.
        package var count = 0
        package var failed = 0
        /// The first of the failures.
        package var errors: [Failure] = []
        /// How many of the canceled runs are undoing their steps.
        package var undoing = 0
        /// How many retries have discarded completed steps, and the keys of these for the first, by the new run's id.
        package var discarding: Int?
        package var discards: [String: [String]]?
        /// In the dry run of a retry: the steps that any of the runs would execute again.
        package var preview: RetryPreview?
        /// Likewise, the first of the runs that have steps to settle.
        package var unsettled: [String]?
    }

    package let action: Action
    let filter: RunFilter
    package var isDryRun = false
    package var acceptsChanges = false

    package init(_ action: Action, _ filter: RunFilter) throws(MeshError) {
        guard filter != RunFilter() else {
            throw MeshError(
                .invalidArgument, "to \(action.rawValue) several runs, give at least one filter",
                hint: "such as agent, status or label; a dry run shows how many match")
        }
        self.action = action
        self.filter = filter
    }
}

/// Cancels, retries or deletes all runs that match a filter.
package struct BulkCommands: CallerService {
    package let service: AgentService

    private enum Effect: Sendable {
        case changed
        case retried(Retries.Retry)
        /// It was canceled, and has not ended yet.
        case stopping(String)
        case undoing
        /// Another command, or the command for its parent, has got there first.
        case skipped
        case failed(BulkCommand.Outcome.Failure)
    }

    private static let errorsMax = 20
    /// For the canceled runs that were executing, or have steps to undo.
    private static let stopWaitMax = Duration.seconds(10)
    private static let progressPause = Duration.milliseconds(250)
    private static let runsAtOnce = 64
    private static let retriesAtOnce = 8
    private static let unsettledMax = 100
    /// A dry run begins to read no further journal after this time.
    private static let previewTimeMax = Duration.seconds(5)

    /// - Parameter progress: gets the number of runs that are done, and of all.
    package func perform(_ command: BulkCommand, progress: (_ done: Int, _ total: Int) async throws -> Void)
        async throws
        -> BulkCommand.Outcome
    {
        if !command.isDryRun { try self.caller.checkMayChange() }
        var filter = try await self.service.search.narrowed(command.filter)
        if command.action != .retry { filter.isOpen = command.action == .cancel }
        // A caller holds back only runs that it may cancel.
        let mayHold =
            self.caller.seesOthers
            ? self.caller.agents == nil || filter.agent.map(self.caller.mayUse) == true : filter.owner == self.caller.id
        guard command.action == .cancel, !command.isDryRun, mayHold else {
            return try await self.perform(command, filter, progress)
        }
        return try await self.engine.holds.holding(filter, in: self.engine.mesh) {
            try await self.perform(command, filter, progress)
        }
    }

    private func perform(_ command: BulkCommand, _ filter: RunFilter, _ progress: (Int, Int) async throws -> Void)
        async throws -> BulkCommand.Outcome
    {
        let rounds =
            command.action == .retry
            ? try await self.retryRounds(filter) : [try await self.service.search.ids(matching: filter)]
        let total = rounds.reduce(0) { $0 + $1.count }
        guard !command.isDryRun else {
            guard command.action == .retry, total > 0 else { return BulkCommand.Outcome(count: total) }
            return try await self.preview(command, of: rounds.flatMap(\.self))
        }
        var outcome = BulkCommand.Outcome()
        var done = 0
        var told = ContinuousClock.now
        var stopping: [String] = []
        func note(_ effect: Effect) async throws {
            switch effect {
            case .changed: outcome.count += 1
            case .retried(let retry):
                outcome.count += 1
                guard !retry.discards.isEmpty else { break }
                var discards = outcome.discards ?? [:]
                if discards.count < Self.errorsMax { discards[retry.id] = retry.discards }
                outcome.discarding = (outcome.discarding ?? 0) + 1
                outcome.discards = discards
            case .stopping(let id): return stopping.append(id)
            case .undoing:
                outcome.count += 1
                outcome.undoing += 1
            case .skipped: break
            case .failed(let failure):
                outcome.failed += 1
                if outcome.errors.count < Self.errorsMax { outcome.errors.append(failure) }
            }
            done += 1
            guard done == total || .now - told >= Self.progressPause else { return }
            told = .now
            try await progress(done, total)
        }
        try await progress(0, total)
        for ids in rounds {
            try await forEach(ids, atOnce: command.action == .retry ? Self.retriesAtOnce : Self.runsAtOnce) { id in
                do { return try await self.apply(command, to: id) } catch {
                    try Task.checkCancellation()
                    return .failed(BulkCommand.Outcome.Failure(run: id, error: AgentError(wrapping: error)))
                }
            } then: {
                try await note($0)
            }
        }
        let deadline = ContinuousClock.now + Self.stopWaitMax
        try await forEach(stopping, atOnce: Self.runsAtOnce) {
            try await self.end(ofCanceled: $0, by: deadline)
        } then: {
            try await note($0)
        }
        return outcome
    }

    private func preview(_ command: BulkCommand, of ids: [String]) async throws -> BulkCommand.Outcome {
        let deadline = ContinuousClock.now + Self.previewTimeMax
        var (all, unsettled) = (RetryPreview(), [String]())
        try await forEach(ids, atOnce: Self.retriesAtOnce) { id -> (id: String, preview: RetryPreview?) in
            guard ContinuousClock.now < deadline else { return (id, nil) }
            let request = RetryRequest(acceptsChanges: command.acceptsChanges)
            let preview = try? await self.service.retries.preview(id, request)
            return (id, preview)
        } then: {
            all.merge($0.preview)
            if $0.preview?.needsPerson == true, unsettled.count < Self.unsettledMax { unsettled.append($0.id) }
        }
        return BulkCommand.Outcome(
            count: ids.count, preview: all, unsettled: unsettled.isEmpty ? nil : unsettled.sorted())
    }

    private func end(ofCanceled id: String, by deadline: ContinuousClock.Instant) async throws -> Effect {
        var backoff = PollBackoff(for: deadline - .now)
        while let open = try await self.actors.record(of: id)?.open {
            guard try await backoff.wait() else {
                return open.hasUndo || open.undoing != nil ? .undoing : .changed
            }
        }
        guard let error = try await self.service.find(id, detail: .none)?.end?.error, error.has(.undoFailed) else {
            return .changed
        }
        return .failed(BulkCommand.Outcome.Failure(run: id, error: error))
    }

    /// A stalled child comes before its parent, which waits for it. Within a round the oldest is first, as in a session.
    private func retryRounds(_ filter: RunFilter) async throws -> [[String]] {
        var filter = filter
        // The retry of a stalled run may execute a renamed step again, so it must be asked for.
        if filter.isStalled != true {
            filter.status = filter.status ?? .failed
            guard filter.status == .failed || filter.status == .canceled else { return [] }
        }
        let ids = try await self.service.search.ids(matching: filter)
        var runs: [(id: String, round: Int, created: UInt64, isOrdered: Bool)] = []
        try await forEach(ids, atOnce: Self.runsAtOnce) {
            let record = try await self.service.record(of: $0)
            return ($0, record)
        } then: { id, record in
            // A parent may have handled the failure of its child.
            guard let record, record.lineage?.next == nil, record.open != nil || record.parent == nil else { return }
            runs.append((id, -(record.parent?.depth ?? 0), record.created, record.session != nil))
        }
        runs.sort { $0.created < $1.created }
        return Dictionary(grouping: runs, by: \.round).sorted { $0.key < $1.key }
            .flatMap { round -> [[String]] in
                let ordered: [[String]] = round.value.filter(\.isOrdered).map { [$0.id] }
                return ordered + [round.value.filter { !$0.isOrdered }.map(\.id)]
            }
    }

    private func apply(_ command: BulkCommand, to id: String) async throws -> Effect {
        switch command.action {
        case .cancel:
            let answer = try await self.actors.call(SystemPath.run(id), RunActor.Command.cancel, as: Ignored.self)
            return answer.entries.isEmpty ? .changed : .stopping(id)
        case .retry:
            guard let record = try await self.service.record(of: id), record.lineage?.next == nil,
                record.open == nil ? record.status != .completed : record.open?.stall != nil
            else { return .skipped }
            return .retried(
                try await self.service.retries.retry(id, RetryRequest(acceptsChanges: command.acceptsChanges)))
        case .delete:
            // A child has gone with its parent.
            do { try await self.service.delete(id) } catch let error as MeshError
                where [.notFound, .conflict].contains(error.code)
            {
                // The first run of a lineage stays while that is open.
                if error.code == .conflict { return .skipped }
            }
        }
        return .changed
    }
}
