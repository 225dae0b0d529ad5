internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore

// What an attempt hands to the session, and to the runs that have steered it, when it finishes the run.
extension SessionRun {
    /// The size limit for the files that one run adds to its session. The session keeps only the names of further ones.
    private static let fileBytesMax = 64 << 20
    /// A longer output reaches each steering run as a blob, since all of them get it in one turn.
    private static let joinedOutputBytesMax = 4 << 10
    private static let retryNote = "[An earlier request that had not completed was tried again.]"

    /// The session's entry, if the run adds one. `end` gets what the run actor must pass on with it.
    func entry(for end: inout RunEnd) async throws -> [UInt8]? {
        guard let path = self.path, self.attempt.record.isAside != true else { return nil }
        // The attempt's history lacks the steps that it has executed itself.
        let notes = self.notes
        if !notes.calls.isEmpty || !notes.steered.isEmpty || end.status != .completed || self.attempt.hasUsedWorkspace {
            try await self.attempt.refreshOrAbandon()
        }
        let history = try await self.attempt.values.historyWithCalls()
        let streamed = self.attempt.partialText
        let final = history.record.open.flatMap { $0.stop ?? $0.undoing ?? $0.closing } ?? end
        let isAnswered = end.status == .completed
        let partialText = !isAnswered && final.status == .canceled ? streamed : nil
        try await self.share(end.output ?? partialText.map { RawJSON(.string($0)) }, at: &end)
        guard
            let (opening, rounds, ending) = ExchangeBuilder(history, notes).parts(
                endingAs: final, isAnswered: isAnswered, partialText: partialText, at: wallClock())
        else {
            if isAnswered { _ = try await WorkspaceHandover(of: self.attempt, to: path).add(to: &end) }
            return nil
        }
        var exchange = Exchange(run: self.attempt.id, messages: opening + rounds.flatMap(\.messages) + ending)
        var change = EntryChange(body: nil)
        var position = history.record.open?.gates.history ?? 0
        var followsHistory = true
        var retried = Exchange.Files?.none
        var replaced = Exchange.Files?.none
        if history.record.lineage?.forkedFrom != nil, let conversation = try await self.conversation() {
            let retry = try await RetriedExchanges(of: history.record, in: conversation, from: position)
            let asked =
                retry.others.isEmpty ? opening : [ExchangeMessage(ChatMessage(.user, Self.retryNote), mark: .note)]
            exchange.messages = asked + retry.merging(rounds) + ending
            change.replaces = retry.last?.position
            change.releases = retry.last?.exchange.blobs
            position = conversation.count
            followsHistory = retry.isAlone
            replaced = retry.last?.exchange.files
            retried = replaced ?? retry.others.compactMap(\.files).last
        }
        exchange.files =
            try await WorkspaceHandover(of: self.attempt, to: path, after: retried).add(to: &end) ?? replaced
        if let replaced { exchange.files?.before = replaced.before }
        exchange.messages = try await self.finished(exchange.messages, in: position, at: &end)
        exchange.omitted = self.omissions(beside: exchange.messages, in: history)
        exchange.isWorkers = notes.style == .chats ? true : nil
        if followsHistory { exchange.cut = self.cut(in: exchange, at: position) }
        let (entry, body) = try await exchange.stored(using: self.attempt.actors)
        change.body = body
        change.opening = exchange.opening
        end.change = change
        return entry
    }

    /// The run's latest cut, with its end as a place in the exchange.
    private func cut(in exchange: Exchange, at position: Int) -> Cut? {
        guard let noted = self.notes.cut, let seen = self.attempt.record.open?.gates.history else { return nil }
        var cut = noted.cut
        var calls = Set(noted.calls)
        if cut.talkStart >= seen { cut.talkStart = position }
        guard cut.end.exchange >= seen else { return cut }
        // A list of calls has those of all branches, and the cut is of one branch.
        if self.notes.style == .calls { (calls, cut.resultBytesMax) = ([], nil) }
        func isCovered(_ round: [ExchangeMessage]) -> Bool {
            round.contains { calls.contains($0.chat.toolCallID ?? "") }
        }
        let rounds = exchange.messages.rounds
        let before = rounds.prefix(rounds.lastIndex(where: isCovered).map { $0 + 1 } ?? 0)
        cut.end = Place(exchange: position, message: before.joined().count)
        // The cut knows nothing of the calls of another chat, or of the run that this one retries.
        let others = Array(before.filter { !isCovered($0) }.joined())
        cut.list(Transcript.lines(for: others, effects: []), bytesMax: Transcript.indexBytesMax)
        return cut
    }

    /// The session may outlive the run, so it gets its own copy of the files.
    private func finished(_ messages: [ExchangeMessage], in position: Int, at end: inout RunEnd) async throws
        -> [ExchangeMessage]
    {
        var messages = messages.numbered(in: position).withUniqueIDs
        var files = messages.flatMap { $0.chat.files ?? [] }
        var room = Self.fileBytesMax
        for (index, file) in files.enumerated() {
            files[index].bytes = file.size <= room ? try await self.attempt.actors.bytes(of: file) : nil
            if file.size <= room { room -= file.size }
        }
        let copy = try await self.attempt.actors.store(files)
        var rest = copy.files[...]
        for (index, message) in messages.enumerated() {
            messages[index].chat.content = Secrets.redactor.redact(message.chat.content)
            guard let count = message.chat.files?.count else { continue }
            messages[index].chat.files = Array(rest.prefix(count))
            rest = rest.dropFirst(count)
        }
        end.sessionBlob = copy.blob
        return messages
    }

    private func share(_ output: RawJSON?, at end: inout RunEnd) async throws {
        guard let output, let runs = self.attempt.record.open?.joined else { return }
        var copies: [RunEnd] = []
        for _ in runs {
            var copy = RunEnd(status: end.status, output: output)
            copy.exact = end.exact
            if output.bytes.count + (end.exact?.bytes.count ?? 0) > Self.joinedOutputBytesMax {
                copy.blob = try await self.attempt.actors.store(output: output, exact: end.exact)
                copy.output = nil
                copy.exact = nil
            }
            copies.append(copy)
        }
        end.joined = copies
    }
}
