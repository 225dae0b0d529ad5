internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// A run without a session that is about to complete with changes to `/state`.
///
/// Such runs overlap, so they take turns among the `FileTable.writers`. A turn lasts until the table has the run's changes.
/// The rules are those of shared files: appends merge, and any other write replaces only what the run has read.
struct FileWriter {
    private static let waitMax = Duration.seconds(120)
    private static let pausePerWriter = Duration.milliseconds(4)
    /// An older place could expire before the run has completed, so the run takes a new one.
    private static let placeAgeMax = Duration.milliseconds(FileTable.writerMilliseconds / 2)

    let run: String
    let gate: ActorPath
    let actors: ActorClient

    /// Returns the table, which no other run changes until this one has ended.
    func awaitTurn() async throws -> FileTable {
        let deadline = ContinuousClock.now + Self.waitMax
        var queued: ContinuousClock.Instant?
        while ContinuousClock.now < deadline {
            if queued == nil {
                queued = ContinuousClock.now
                try await self.send(.expectFiles(run: self.run))
            }
            let table = try await self.actors.call(self.gate, GateActor.Command.listFiles, as: FileTable.self).answer
            let writers = table.writers ?? [:]
            let place = writers[self.run] ?? UInt64.max
            let ahead = writers.filter { $0.value < place }
            if let since = queued, writers[self.run] == nil || ContinuousClock.now - since > Self.placeAgeMax {
                queued = nil
            } else if ahead.isEmpty {
                return table
            }
            if let previous = ahead.max(by: { $0.value < $1.value })?.key, await self.cannotComplete(previous) {
                try await self.send(.writeFiles([], run: previous))
            } else {
                try await Task.sleep(for: Self.pausePerWriter * max(1, ahead.count))
            }
        }
        throw AgentError(
            .conflict, "other runs have kept writing to /state for \(Self.waitMax.components.seconds) s",
            hint: "run fewer at once, or give them sessions")
    }

    func giveUpTurn() async throws { try await self.send(.writeFiles([], run: self.run)) }

    /// Returns the writes with each append after the file's present content.
    func merging(_ writes: [String: FileWrite], into table: FileTable) async throws -> [String: FileWrite] {
        var merged = writes
        for (path, write) in writes.sorted(by: { $0.key < $1.key }) where write.base != nil || write.appended != nil {
            let present = try await self.content(of: path, in: table)
            if let data = write.data, let count = write.appended, 0...data.count ~= count {
                guard (present?.count ?? 0) + count <= AgentLimits.valueBytesMax else {
                    throw AgentError(.tooLarge, "/state/\(path) has more than \(AgentLimits.valueBytesMax >> 20) MiB")
                }
                merged[path] = FileWrite(data: Data((present ?? []) + Array(data.suffix(count))))
            } else if write.base != FileWrite.base(of: present) {
                throw AgentError(
                    .conflict, "another run has changed /state/\(path) since this one read it",
                    hint: "retry the run, with --from if a step has read the file; to avoid conflicts, append to the "
                        + "file or give the runs a session")
            }
        }
        return merged
    }

    private func content(of path: String, in table: FileTable) async throws -> [UInt8]? {
        guard table.files[path] != nil,
            let stored = try await self.actors.call(self.gate, GateActor.Command.readFile(path), as: StoredBytes?.self)
                .answer
        else { return nil }
        return try await self.actors.read(stored)
    }

    /// A writer that fails or is stopped sends no changes, so the next one ends its turn.
    private func cannotComplete(_ writer: String) async -> Bool {
        guard let record = try? await self.actors.record(of: writer) else { return false }
        guard let open = record.open else { return record.status != .completed }
        return open.stop != nil || open.undoing != nil
    }

    private func send(_ command: GateActor.Command) async throws {
        _ = try await self.actors.call(self.gate, command, as: Bool.self)
    }
}
