internal import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshRuns
internal import MeshStore

/// Lets the id of a run that has continued as a new one stand for its successors, of which any but the last may have expired.
package struct Continuations: CallerService {
    package let service: AgentService

    /// The id itself, unless the run has continued. It does not check what the caller may see.
    package func currentID(of id: String) async throws -> String {
        guard SystemPath.isSegment(id), try await self.actors.record(of: id)?.continuation != nil else { return id }
        return try await self.service.latest(of: id)
    }

    package func current(_ run: RunHistory) async throws -> RunHistory {
        run.record.continuation == nil ? run : try await self.service.run(self.service.latest(of: run.id))
    }

    package func current(of id: String) async throws -> RunHistory { try await self.current(self.service.run(id)) }

    /// The run that continues this one, or the latest if that has expired.
    package func successor(of run: RunHistory) async throws -> String? {
        guard let next = run.record.continuation else { return nil }
        if try await self.actors.record(of: next) != nil { return next }
        let latest = try await self.service.latest(of: run.record.lineage?.origin ?? run.id)
        return latest == run.id ? next : latest
    }

    /// Deletes the run and its successors, or nothing while the latest is open.
    package func delete(_ id: String) async throws {
        if let record = try await self.service.record(of: id), let next = record.continuation {
            let origin = record.lineage?.origin ?? id
            // From both ends, since runs between them may be gone.
            var pending = [next, try await self.actors.record(of: origin)?.lineage?.latest ?? next]
            while let run = pending.popLast() {
                guard run != id, let lineage = try await self.service.record(of: run)?.lineage, lineage.origin == origin
                else { continue }
                do { try await self.service.delete(run) } catch let error as MeshError where error.code == .notFound {}
                pending += [lineage.continuedFrom ?? lineage.forkedFrom, lineage.next].compactMap(\.self)
            }
        }
        try await self.service.delete(id)
    }

    /// The events of the run and of its successors. The cursor of a successor's event begins with its id and a colon.
    package func events(of id: String, after cursor: String? = nil) async throws -> RunEvents {
        var events: RunEvents
        if let parts = cursor?.split(separator: ":").map(String.init), parts.count == 2 {
            guard let first = try await self.service.record(of: id) else { throw MeshError.noRun(id) }
            let record = try await self.service.record(of: parts[0])
            guard first.continuation != nil, record == nil || record?.lineage?.origin == first.lineage?.origin ?? id
            else { throw MeshError(.invalidArgument, "this is not the id of an event of run \(id) or its successors") }
            events = try await self.service.events(
                of: record == nil ? self.service.latest(of: id) : parts[0], after: record == nil ? nil : parts[1])
        } else {
            events = try await self.service.events(of: id, after: cursor)
        }
        events.followed = id
        return events
    }
}
