internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime
internal import MeshServing
internal import MeshTransport
internal import MeshWorkers
internal import Synchronization

/// Removes what an erased user's runs have printed from the members' logs.
///
/// A line names at most its run, and a run that is gone no longer names its user. So a node removes the lines of all
/// runs that are gone, and the output of workers that names no run. It also removes all lines about the
/// actors of end users.
final class LogErasure: MeshService {
    private static let timeout = Duration.seconds(15)
    private static let pollPeriod = Duration.seconds(30)
    /// The lines about a replica that quote none of its output.
    private static let lifecycle: Set = ["starting a replica", "a replica is ready", "a replica stopped"]

    private let engine: Engine
    private let memory: MemoryService
    private let journal: EventJournal
    private let network: MeshNetwork
    private let runtime: Runtime
    private let serving: ServingService
    /// The last erasure that this log is known to be free of.
    private let handled = Mutex<String?>(nil)

    var name: String { "logs.erasure" }

    init(
        _ engine: Engine, _ memory: MemoryService, journal: EventJournal, network: MeshNetwork, runtime: Runtime,
        serving: ServingService
    ) {
        self.engine = engine
        self.memory = memory
        self.journal = journal
        self.network = network
        self.runtime = runtime
        self.serving = serving
    }

    func receive(notice: [UInt8]) {}

    func answer(_ request: [UInt8]) async -> [UInt8] { (try? await self.eraseHere()) == nil ? [0] : [1] }

    /// Returns a warning if some member's log may still have such lines.
    func eraseEverywhere() async -> [String] {
        let members = await self.network.members().filter { !self.runtime.evictions.contains($0.description.id) }
        let failed = await withTaskGroup(of: String?.self) { group in
            for member in members where member.state != .left {
                group.addTask {
                    guard member.state != .dead else { return member.description.name }
                    let answer = try? await self.engine.mesh.request(
                        [], of: self.name, on: member.description.id, timeout: Self.timeout)
                    return answer == [1] ? nil : member.description.name
                }
            }
            return await group.reduce(into: [String?]()) { $0.append($1) }.compactMap(\.self).sorted()
        }
        guard !failed.isEmpty else { return [] }
        return [
            "the log of \(failed.joined(separator: ", ")) may still have what the user's runs printed; a member removes "
                + "that within a minute of its return, or when it restarts"
        ]
    }

    /// Catches up with erasures that have not reached this node, or have failed halfway.
    func run() async {
        var isFirst = true
        while (try? await Task.sleep(for: isFirst ? .seconds(1) : Self.pollPeriod)) != nil {
            guard self.engine.mesh.knowsMesh else { continue }
            do {
                let last = try await self.memory.lastErasure()
                // The log begins empty, so an erasure before the start does not concern it.
                if exchange(&isFirst, with: false) { self.handled.withLock { $0 = last } }
                if last != self.handled.withLock({ $0 }) { try await self.eraseHere() }
            } catch { continue }
        }
    }

    private func eraseHere() async throws {
        let erasure = try await self.memory.lastErasure()
        let lines = self.journal.logs(LogQuery(lines: LogQuery.linesMax)).events.compactMap(\.log)
        let service = self.engine.service(for: .admin)
        var gone = Set<String>()
        try await forEach(Array(Set(lines.compactMap { $0["run"] })), atOnce: 32) {
            try await service.record(of: $0) == nil ? $0 : nil
        } then: { run in
            if let run { gone.insert(run) }
        }
        let personal = self.engine.mesh.definitions(ofKind: WorkerActorSpec.kind).compactMap(\.userTemplate)
        // This comes first, since a replica that fails in between logs what it has kept.
        self.serving.forgetOutput()
        self.journal.removeLogs { line in
            let paths = ["path", "actor"].compactMap { line[$0].flatMap { try? ActorPath($0) } }
            if paths.contains(where: { path in personal.contains { $0.user(of: path) != nil } }) { return true }
            return line["run"].map(gone.contains) ?? (line["replica"] != nil && !Self.lifecycle.contains(line.message))
        }
        self.handled.withLock { $0 = erasure }
    }
}

extension LogRecord {
    fileprivate subscript(field: String) -> String? { self.fields.first { $0.key == field }?.value }
}
