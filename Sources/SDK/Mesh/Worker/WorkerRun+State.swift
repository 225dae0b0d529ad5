internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshRuns
internal import MeshSupport
internal import Synchronization

/// What one execution has changed below `/state`.
struct StateChanges {
    /// The step whose body the task executes.
    @TaskLocal static var step: RunStep?

    /// As the next frame would have them. `order` counts the recorded steps that have changed the file.
    private(set) var files: [String: FileWrite] = [:]
    /// What the execution has read. With it, the node refuses a write that would undo another run's.
    private var bases: [String: String] = [:]

    /// The reads that an outermost step has recorded.
    private var recordedReads: Set<String> = []
    /// Among a step's files, this one has reads as its `base`. To the SDK of 0.7.0, it deletes a missing file.
    private static let readsPath = "/"

    /// No stored file matches one that the run has seen with two contents.
    mutating func noteRead(of path: String, base: String) {
        self.bases[path] = (self.bases[path] ?? base) == base ? base : "changed"
    }

    /// For the `end` frame of any step, since a replay would read newer files, or skip the read.
    mutating func recordReads(isOutermost: Bool) -> [String: FileWrite] {
        let reads = self.bases.filter { !self.recordedReads.contains($0.key) }
        guard !reads.isEmpty else { return [:] }
        if isOutermost { self.recordedReads.formUnion(reads.keys) }
        var entry = FileWrite(data: nil)
        entry.base = String(decoding: JSON.encode(reads), as: UTF8.self)
        return [Self.readsPath: entry]
    }

    mutating func set(_ path: String, to data: Data?) throws(AgentError) {
        let others = self.files.reduce(0) { $0 + ($1.key == path ? 0 : $1.value.data?.count ?? 0) }
        guard others + (data?.count ?? 0) <= AgentLimits.valueBytesMax else {
            throw AgentError(
                .tooLarge, "the files that one run writes have at most \(AgentLimits.valueBytesMax >> 20) MiB together")
        }
        var write = self.files[path] ?? FileWrite(data: nil)
        (write.data, write.base) = (data, write.base ?? self.bases[path])
        self.files[path] = write
    }

    /// For the `end` frame of a step that has changed these paths.
    mutating func record(_ paths: some Sequence<String>) -> [String: FileWrite] {
        paths.reduce(into: [:]) { recorded, path in
            let order = (self.files[path]?.order ?? 0) + 1
            self.files[path]?.order = order
            recorded[path] = self.files[path]
        }
    }

    /// Applies what a recorded step wrote, except where a step that ended after it was replayed first.
    mutating func replay(_ writes: [String: FileWrite]) {
        var writes = writes
        if let text = writes.removeValue(forKey: Self.readsPath)?.base,
            let reads = try? JSON.decode([String: String].self, from: Array(text.utf8))
        {
            for (path, base) in reads { self.noteRead(of: path, base: base) }
        }
        self.files.merge(writes) { own, recorded in recorded.order ?? 0 < own.order ?? 0 ? own : recorded }
    }
}

extension WorkerRun {
    func history(_ count: Int) async throws -> [SessionMessage] {
        let messages = try await self.result(of: .history(count: count), key: self.requestKey("history"))
        return try convert(messages ?? [], code: .invalidResponse, as: "the conversation")
    }

    func statePaths() async throws -> [String] {
        let stored =
            try await self.lookUp { try await self.setup.client.send(.init("GET", self.stateRoute(""))) }["files"]?
            .array ?? []
        let changes = self.state.withLock { $0.changes.files }
        let kept = stored.compactMap { $0["path"]?.string }.filter { changes[$0] == nil }
        return (kept + changes.filter { $0.value.data != nil }.keys).filter { !$0.hasSuffix("/") }.sorted()
    }

    func stateFile(_ path: String) async throws -> [UInt8]? {
        if let change = self.state.withLock({ $0.changes.files[path] }) { return change.data.map(Array.init) }
        let content = try await self.storedFile(path)
        // The runs of a session do not overlap.
        guard self.session == nil else { return content }
        let base = FileWrite.base(of: content)
        self.state.withLock { $0.changes.noteRead(of: path, base: base) }
        return content
    }

    private func storedFile(_ path: String) async throws -> [UInt8]? {
        let request = NodeAPI.Request("GET", self.stateRoute("/" + percentEncoded(path)))
        do {
            return try await self.lookUp {
                try await self.setup.client.retrying {
                    try await $0.send(request, timeout: NodeAPI.silenceDefault).body
                }
            }
        } catch let error as AgentError where error.has(.notFound) { return nil }
    }

    func changeStateFile(_ path: String, to bytes: [UInt8]?) throws {
        try self.state.withLock { try $0.changes.set(path, to: bytes.map { Data($0) }) }
        StateChanges.step?.files.withLock { $0 = ($0 ?? [:]).merging([path: FileWrite(data: nil)]) { $1 } }
    }

    private func stateRoute(_ rest: String) -> String {
        let hasOwnFiles = self.start.user != nil && !self.start.ephemeral || self.start.workspace == true
        // An empty owner is the admin token. With `run`, the node finds the files of its user or workspace.
        let query: KeyValuePairs<String, String?> = [
            "session": self.session, "owner": self.start.owner ?? "",
            "run": hasOwnFiles ? self.id : nil,
        ]
        return "/v1/agents/\(self.agent)/files\(rest)?"
            + query.compactMap { name, value in value.map { "\(name)=\(percentEncoded($0))" } }.joined(separator: "&")
    }
}
