package import MeshAPI
internal import MeshCore
package import MeshJournal
package import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// The content of a journal entry's blob: the values that are too large to stand in the entry.
private struct LargeValues: Codable {
    /// An input, a result or an output.
    var value: RawJSON?
    var variables: RawJSON?
    var text: String?
    var files: [String: FileWrite]?
    var record: RawJSON?
    var changes: RawJSON?
    var exact: RawJSON?

    private enum CodingKeys: String, CodingKey { case value, variables, text, files, record, changes, exact }
}

/// Which of its large values a reader of a journal needs.
package enum JournalDetail {
    /// For a listing.
    case none
    /// What the run and its events show: the input, the output and streamed text.
    case shown
    case all
}

// Values move into blobs just before a command is sent to a run actor, and back as its journal is read.
extension ActorClient {
    /// Some answers show results of steps too, up to this size.
    private static let shownResultBytesMax = 512 << 10

    /// Calls a run actor.
    ///
    /// A repeat keeps the permit only if this node leads the partition, and so is slow itself. Otherwise a partition
    /// without a leader could take every permit.
    ///
    /// - Parameter hasParent: a parent or an actor gets the run's output.
    package func call<Answer: Decodable>(
        run id: String, _ command: RunActor.Command, entries: [[UInt8]] = [], hasParent: Bool = false,
        holding permit: Permits.Permit? = nil
    ) async throws -> (answer: Answer, entries: [[UInt8]]) {
        let path = SystemPath.run(id)
        var command = command
        var line = JSON.encode(command)
        if line.count > AgentLimits.inlineBytesMax, self.mesh.isDurable {
            command = try await self.storingLargeValues(of: command, hasParent: hasParent)
            line = JSON.encode(command)
        }
        let body = Lines.join(line: line, entries)
        defer { permit?.release() }
        do {
            let reply = try await self.send(
                body, to: path,
                failed: { isLasting in
                    if isLasting || !self.mesh.leads(actor: path) { permit?.release() }
                })
            return try Lines.answer(Answer.self, in: reply)
        } catch let error as MeshError where error.code == .conflict {
            if case .start(let request) = command { request.blobs.forEach(self.discard) }
            throw error
        }
    }

    package func loadingLargeValues(of end: StepEnd) async throws -> StepEnd {
        if case .ended(let whole) = try await self.loadingLargeValues(of: .ended(end), .all) { whole } else { end }
    }

    func loadingLargeValues(of entry: JournalEntry, _ detail: JournalDetail) async throws -> JournalEntry {
        guard let blob = entry.blob, detail != .none else { return entry }
        if case .earlier(var row) = entry {
            if detail == .all, let end = row.end { row.end = try await self.loadingLargeValues(of: end) }
            return .earlier(row)
        }
        if case .ended(let end) = entry, detail == .shown, end.text == nil, blob.size > Self.shownResultBytesMax {
            return entry
        }
        let values = try JSON.decode(LargeValues.self, from: try await self.read(StoredBytes(blob: blob)))
        switch entry {
        case .accepted: return .accepted(input: values.value ?? RawJSON.null, variables: values.variables)
        case .ended(var end):
            end.result = values.value
            end.exact = values.exact
            end.text = values.text
            end.files = values.files
            end.blob = nil
            end.record = values.record
            end.changes = values.changes
            return .ended(end)
        case .finished(var end):
            end.output = values.value
            end.exact = values.exact
            end.blob = nil
            return .finished(end)
        default: return entry
        }
    }

    private func storingLargeValues(of command: RunActor.Command, hasParent: Bool) async throws -> RunActor.Command {
        switch command {
        case .start(let request): return .start(try await self.storing(request))
        case .begin(let attempt, let ordinal, let step, .child(let request)?):
            return .begin(attempt: attempt, ordinal: ordinal, step: step, wait: .child(try await self.storing(request)))
        case .end(let attempt, let step): return .end(attempt: attempt, step: try await self.storing(step))
        case .record(let attempt, let ordinal, let start, let end, let milliseconds):
            let end = try await self.storing(end)
            return .record(attempt: attempt, ordinal: ordinal, start: start, end: end, milliseconds: milliseconds)
        case .joined(let end, let next):
            return .joined(end: end, next: try await self.storingLargeValues(of: next, hasParent: hasParent))
        case .finish(let attempt, let end, let next?):
            return .finish(attempt: attempt, end: end, next: try await self.storing(next))
        case .finish(let attempt, var end, nil):
            let bytes = JSON.encode(LargeValues(value: end.output, exact: end.exact))
            guard bytes.count > AgentLimits.inlineBytesMax else { return command }
            end.output = nil
            end.exact = nil
            if end.outputStep == nil { end.blob = try await self.writeBlob(bytes) }
            // The parent may outlive this run.
            if hasParent { end.parentBlob = try await self.writeBlob(bytes) }
            return .finish(attempt: attempt, end: end)
        default: return command
        }
    }

    /// For `RunEnd.blob`.
    func store(output: RawJSON, exact: RawJSON?) async throws -> Blob {
        try await self.writeBlob(JSON.encode(LargeValues(value: output, exact: exact)))
    }

    private func storing(_ request: RunRequest) async throws -> RunRequest {
        let bytes = JSON.encode(LargeValues(value: request.input, variables: request.variables))
        guard bytes.count > AgentLimits.inlineBytesMax else { return request }
        var request = request
        let large = RunRequest.LargeInput(blob: try await self.writeBlob(bytes), fingerprint: request.fingerprint)
        request.input = RawJSON.null
        request.variables = nil
        request.large = large
        return request
    }

    package func storing(_ end: StepEnd) async throws -> StepEnd {
        let bytes = JSON.encode(
            LargeValues(
                value: end.result, text: end.text, files: end.files, record: end.record, changes: end.changes,
                exact: end.exact))
        guard bytes.count > AgentLimits.inlineBytesMax else { return end }
        var end = end
        end.blob = try await self.writeBlob(bytes)
        // An empty text tells readers that the blob has one.
        end.result = nil
        end.exact = nil
        end.text = end.text.map { _ in "" }
        end.files = nil
        end.record = nil
        end.changes = nil
        return end
    }
}
