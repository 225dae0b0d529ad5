public import Logging
public import MeshAPI
internal import MeshCore
public import MeshJournal
internal import MeshRunActors
internal import MeshStore
internal import MeshSupport

/// Records who changed the mesh. A change never fails for the log's sake, since some changes restore a lost quorum.
public final class AuditLog: Sendable {
    /// The caller of the current request. Nil for what the node does by itself.
    @TaskLocal public static var caller: Caller?

    /// How long a change waits for each of its two writes.
    private static let waitMax = Duration.seconds(1)
    private static let backlogMax = 4_096

    private let mesh: any PartitionedMesh
    private let logger: Logger
    /// What could not be written at once.
    private let backlog = AsyncStream.makeStream(
        of: AuditActor.Command.self, bufferingPolicy: .bufferingOldest(AuditLog.backlogMax))

    public init(mesh: any PartitionedMesh, logger: Logger) { (self.mesh, self.logger) = (mesh, logger) }

    /// Makes a change. `expected` is written first, so that a crash leaves an uncertain entry.
    ///
    /// - Parameter made: the entries of the change that took place, if they may differ from `expected`.
    public func recording<Value>(
        _ expected: [AuditEntry], _ change: () async throws -> Value, made: ((Value) -> [AuditEntry])? = nil
    ) async throws -> Value {
        let id = randomID()
        let announced = self.signed(expected)
        let batches = Self.batches(of: announced, id: id)
        var isReachable = true
        for batch in batches where isReachable {
            isReachable = await self.write(.announce(id: batch.id, batch.entries))
        }
        func settle(_ entries: [AuditEntry]) async {
            for entry in entries {
                self.logger.info(
                    "\(entry.action)\(entry.isUncertain == true ? " (uncertain)" : "")",
                    metadata: ["subject": "\(entry.subject)", "credential": "\(entry.credential)"])
            }
            for batch in Self.batches(of: entries, id: id, least: batches.count) {
                let command = AuditActor.Command.settle(id: batch.id, batch.entries)
                if isReachable, await self.write(command) { continue }
                isReachable = false
                self.postpone(command)
            }
        }
        do {
            let value = try await change()
            await settle(made.map { self.signed($0(value)) } ?? announced)
            return value
        } catch {
            await settle((error as? MeshError)?.accepted == .unknown ? announced.map(\.uncertain) : [])
            throw error
        }
    }

    /// Records what has happened, without waiting.
    public func note(_ entry: AuditEntry) { self.postpone(.settle(id: randomID(), self.signed([entry]))) }

    /// Writes the backlog until the task is cancelled.
    public func run() async {
        for await command in self.backlog.stream {
            while !(await self.write(command, within: .seconds(30))) {
                guard (try? await Task.sleep(for: .milliseconds(250))) != nil else { return }
            }
        }
    }

    private func postpone(_ command: AuditActor.Command) {
        guard case .dropped = self.backlog.continuation.yield(command) else { return }
        self.logger.error("the audit log cannot be written, and its backlog is full; only this log has the last change")
    }

    private func write(_ command: AuditActor.Command, within timeout: Duration = AuditLog.waitMax) async -> Bool {
        let actors = ActorClient(mesh: self.mesh)
        return
            (try? await withTimeout(timeout) { try await actors.call(AuditActor.path, command, as: Bool.self).answer })
            ?? false
    }

    private func signed(_ entries: [AuditEntry]) -> [AuditEntry] {
        entries.map { $0.signed(by: Self.caller, on: self.mesh) }
    }

    private static func batches(of entries: [AuditEntry], id: String, least: Int = 0)
        -> [(id: String, entries: [AuditEntry])]
    {
        let size = AuditActor.entriesMax
        return (0..<max(least, (entries.count + size - 1) / size)).map {
            ("\(id)-\($0)", Array(entries.dropFirst($0 * size).prefix(size)))
        }
    }
}

extension AuditEntry {
    package func signed(by caller: Caller?, on mesh: any PartitionedMesh) -> AuditEntry {
        var entry = self
        entry.time = wallTime(wallClock())
        entry.node = mesh.name(of: mesh.localNode)
        entry.credential = caller?.credential ?? "node:self"
        entry.namespace = entry.namespace ?? caller?.namespace
        return entry
    }
}

extension Caller {
    /// How records name the caller. No key's name has a colon.
    package var credential: String { self.name ?? "node:admin" }
}
