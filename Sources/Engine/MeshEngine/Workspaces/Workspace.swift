internal import MeshAPI
internal import MeshCore
internal import MeshJournal
package import MeshRuns
internal import MeshStore
package import MeshWorkspaces
internal import Synchronization

/// The files that a run's tools work on: its session's, then those of its input, then its steps' changes.
///
/// A step records the snapshot that it leaves with its end, so its changes count once, whatever crashes.
package struct Workspace: Sendable {
    /// Gets a file's name and its first bytes.
    package typealias MediaTypes = @Sendable (String, [UInt8]) -> String

    struct State {
        /// Nil until a step has recorded one.
        var snapshot: Snapshot?
        /// What precedes that.
        var start: Snapshot
        var loose: LooseFiles
        var held: Set<String> = []
        /// The names among the run's `files`.
        var listed: Set<String> = []
        var changes = 0

        mutating func apply(_ end: StepEnd) {
            guard let change = end.findings?.workspace else { return self.loose.apply(end) }
            self.snapshot = change.after
            self.changes += 1
            self.held.formUnion(change.packs)
            self.listed.subtract(change.removed ?? [])
            self.listed.formUnion(end.findings?.attachments?.files.map(\.name) ?? [])
        }
    }

    /// What all users of one attempt's workspace share.
    final class Shared: Sendable {
        let state: Mutex<State>
        /// What the children that share the workspace begin with, by the keys of their steps.
        let lent = Mutex<[String: Snapshot]>([:])
        /// The digests of the sandboxes' images, by their names.
        let images = Mutex<[String: String]>([:])
        let turn = Permits(1)
        let inputs: [ChatFile]

        init(_ state: State, inputs: [ChatFile]) {
            self.state = Mutex(state)
            self.inputs = inputs
        }
    }

    /// A run asks this often whether its store has room.
    private static let changesPerCheck = 256

    let attempt: Attempt
    let shared: Shared
    private let mediaType: MediaTypes

    /// Nil outside a node. An input that has its `bytes` is not read again, and its name must come from `name(of:)`.
    package init?(of run: RunContext, inputs: [ChatFile], mediaType: @escaping MediaTypes) async throws {
        guard let attempt = run.host.node as? Attempt else { return nil }
        self.attempt = attempt
        self.mediaType = mediaType
        if let shared = attempt.workspace {
            self.shared = shared
        } else {
            let new = Shared(try await State(of: attempt, inputs: inputs), inputs: inputs)
            self.shared = attempt.ownFiles.withLock { $0.open(new) }
        }
    }

    /// The names that a file of the input must not take, since it would replace a whole directory.
    package static func directories(of run: RunContext) async throws -> Set<String> {
        guard let attempt = run.host.node as? Attempt, !(run.files + run.earlierFiles).isEmpty else { return [] }
        // A canceled run still replays its steps.
        return try await Task { try await Self.directories(of: attempt) }.value
    }

    static func directories(of attempt: Attempt) async throws -> Set<String> {
        let state = try await State(of: attempt, inputs: [])
        let manifest = try await attempt.actors.manifest(ifStored: state.start)
        let top = manifest?.paths { $0.parent == nil && manifest?[$0]?.isDirectory == true } ?? []
        return Set(top.map(\.text) + state.loose.stored.keys.filter { $0.contains("/") }.compactMap(\.names.first))
    }

    /// A caller's name for a file is any text, and may come twice.
    package static func name(of input: ChatFile, avoiding taken: inout Set<String>) -> String {
        let bytes = input.name.utf8.map { $0 < 0x20 || $0 == 0x7F || $0 == UInt8(ascii: "/") ? UInt8(ascii: "_") : $0 }
        var name = String(decoding: bytes, as: UTF8.self)
        var number = 1
        while WorkPath(name) == nil || !taken.insert(name).inserted {
            number += 1
            name = "\(number)-" + String(decoding: bytes.suffix(WorkPath.nameBytesMax - 16), as: UTF8.self)
        }
        return name
    }

    /// Takes a step whose body returns the result of a `change`. Later steps see the changes once they are recorded.
    package func step<Value: Codable & Sendable>(
        _ step: StepIdentity, once: Bool = false, _ body: (RunStep) async throws -> StepResult<Value>
    ) async throws -> Value {
        try await self.inTurn(step.key) {
            // The state has had the changes of a recorded step from the start.
            var isExecuted = false
            let end = try await self.attempt.take(step, once: once) {
                isExecuted = true
                return try await body($0)
            }
            if isExecuted, end.error == nil { self.shared.state.withLock { $0.apply(end) } }
            return try Attempt.recorded(end).value
        }
    }

    /// Takes the step with this key, after any other that uses the files has been recorded.
    func inTurn<Value>(_ key: String, _ step: () async throws -> Value) async throws -> Value {
        // A step that a retry has copied in case it is needed may still be executed anew.
        let known = self.attempt.recordedStep(at: key)
        guard known?.end == nil || known?.start.copy == .optional else { return try await step() }
        guard let permit = await self.shared.turn.wait(in: "", timeout: .seconds(365 * 86_400)) else {
            try Task.checkCancellation()
            throw AgentError(.toolUnavailable, "too many calls of this run wait for its workspace")
        }
        defer { permit.release() }
        return try await step()
    }

    package var namespace: String? { self.attempt.record.tags?.namespace }

    /// Whether a worker's function sees these files as its `/state`.
    package var isWorkersState: Bool { self.attempt.session != nil || self.attempt.record.hasLentWorkspace }

    /// Shows a wait inside a tool's call as a step, whose name is the reason.
    package func waiting<Value>(because reason: String, at key: String, _ wait: () async -> Value?) async throws
        -> Value?
    {
        var start = StepStart(key: key, kind: StepKind("queue"), name: reason)
        var outcome = Value??.none
        start.isInner = true
        self.attempt.observer.mark(&start)
        _ = try await self.attempt.executeLazily(start) { _ in
            outcome = .some(await wait())
            return StepResult(.null)
        }
        return outcome ?? nil
    }

    /// Lends the files to `body`, and stores its changes. They take effect if the body of a `step` returns them.
    ///
    /// - Returns: also the files and links that are new or have other content.
    package func change<Value>(_ body: (SnapshotDraft) async throws -> Value) async throws
        -> (result: StepResult<Value>, written: [WorkPath])
    {
        let state = self.shared.state.withLock { $0 }
        let actors = self.attempt.actors
        let (draft, start) = try await state.draft(using: actors)
        draft.keepSmallPacks(beside: SystemPath.run(self.attempt.id))
        var changes = FileChanges()
        let before = draft.base
        defer { if changes.findings?.workspace == nil { draft.discard() } }
        var result = StepResult(try await body(draft))
        let after = try await draft.save()
        let changed = after.changes(since: before)
        let written = changed.filter { path in
            after[path].map { !$0.isDirectory && !$0.hasContent(of: before[path]) } ?? false
        }
        if !changed.isEmpty || start != nil || after.snapshot.scratch != before.snapshot.scratch {
            if state.changes % Self.changesPerCheck == 0 { try await self.checkRoom(in: after.snapshot.store) }
            let (files, ignored) = try await StepFiles(written, in: draft).listing(mediaType: self.mediaType)
            let names = Set(files.map(\.name))
            let rewritten = Set(written)
            let removed = changed.filter { path in
                state.listed.contains(path.text) && !names.contains(path.text)
                    && (after[path]?.pieces == nil || rewritten.contains(path))
            }
            let packs = after.packs.union(start.map { $0.packs.union(before.packs) } ?? []).subtracting(state.held)
            changes.findings = Findings(attachments: files.isEmpty ? nil : Attachments(files: files))
            changes.findings?.workspace = WorkspaceChange(
                start: start?.snapshot, before: before.snapshot, after: after.snapshot, packs: packs.sorted(),
                removed: removed.isEmpty ? nil : removed.suffix(FileTable.countMax).map(\.text), ignored: ignored)
        }
        result.files = changes
        return (result, written)
    }

    private func checkRoom(in store: String) async throws {
        let path = SystemPath.snapshots(store)
        guard
            try await self.attempt.actors.call(path, SnapshotActor.Command.count, as: Int.self).answer
                > SnapshotActor.packsMax
        else { return }
        throw AgentError(
            .tooLarge, "the runs of this workspace keep too many versions of its files",
            hint: "delete the session's older runs, or put the files into a new session")
    }
}

extension Workspace.State {
    /// From the attempt's history, as it was last read.
    init(of attempt: Attempt, inputs: [ChatFile]) async throws {
        let history = attempt.history
        let gate = SessionRun(attempt).path
        let changes = RecordedFiles(of: history).changes
        var table = FileTable()
        if let gate, history.record.workspace == nil, changes.isEmpty {
            // A canceled run still replays its steps, so this must not throw for a cancellation.
            table = try await Task { try await FileTable.read(at: gate, using: attempt.actors) }.value
        }
        let store = gate.map(FileTable.store) ?? history.ownStore
        let start = history.record.workspace ?? table.snapshot ?? Snapshot(emptyIn: store)
        self.init(start: start, loose: LooseFiles(table, at: gate))
        for input in inputs { self.loose.add(input) }
        // In the journal's order, since a replay may reach parallel steps in another. A worker's own steps have a node.
        for step in history.steps.values.sorted(by: { $0.position ?? 0 < $1.position ?? 0 })
        where step.start.kind != .agent && step.start.node == nil {
            guard let end = step.end, end.error == nil else { continue }
            let mayHaveFiles = end.findings?.workspace == nil && step.start.kind != .model
            self.apply(mayHaveFiles ? try await attempt.values.whole(end, of: step) : end)
        }
        self.changes = 0
    }

    /// A draft without changes. Until a step has recorded a snapshot, it also returns what the run began with.
    func draft(using actors: ActorClient) async throws -> (draft: SnapshotDraft, start: Manifest?) {
        let manifest: Manifest
        do { manifest = try await Manifest(loading: self.snapshot ?? self.start, using: actors) } catch let error
            as MeshError where error.code == .notFound
        {
            throw AgentError(.notFound, "the run whose files this one continues was deleted", hint: "start a new run")
        }
        let draft = SnapshotDraft(manifest, using: actors)
        guard self.snapshot == nil else { return (draft, nil) }
        try await self.loose.addSessions(to: draft, using: actors)
        let start = try await draft.save()
        try await self.loose.addRuns(to: draft, using: actors)
        try await draft.save()
        return (draft, start)
    }
}
