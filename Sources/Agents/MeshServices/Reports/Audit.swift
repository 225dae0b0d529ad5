internal import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshJournal
internal import MeshRunActors
internal import MeshStore

/// Which entries of the audit log to list. A field that is nil matches every entry.
package struct AuditFilter: Sendable {
    /// An action, or the part before its dot.
    package var action: String?
    /// Also the start of a run's id, a definition's name without its kind, or the agent that asked a question.
    package var subject: String?
    package var credential: String?
    /// In milliseconds since 1970. `until` is the first time that does not match.
    package var since: UInt64?
    package var until: UInt64?

    package init() {}

    fileprivate func matches(_ entry: AuditEntry) -> Bool {
        self.action.map { Self.matches($0, entry.action) } ?? true && self.subject.map(entry.isAbout) ?? true
            && entry.credential == self.credential ?? entry.credential
            && self.since.map { entry.time >= wallTime($0) } ?? true
            && self.until.map { entry.time < wallTime($0) } ?? true
    }

    fileprivate static func matches(_ wanted: String, _ action: String) -> Bool {
        action == wanted || action.hasPrefix(wanted + ".")
    }
}

extension AuditEntry {
    fileprivate func isAbout(_ name: String) -> Bool {
        if self.subject == name || self.subject.hasSuffix("/" + name) { return true }
        guard let agent = self.details["agent"]?.string else { return false }
        return name == agent || name == "agent/" + agent || name.utf8.count >= 8 && self.subject.hasPrefix(name)
    }
}

/// Reads the audit log, and adds to it.
package struct Audit: CallerService {
    package let service: AgentService

    /// The detail of an answer that names the approver's namespace, if that is not the run's.
    static let approversTeam = "approver_namespace"

    /// One listing reads this many entries at a time, and no more than the second number.
    private static let auditReads = (window: 256, total: 16_384)

    /// Newest first.
    package func audit(_ filter: AuditFilter, after cursor: String?, limit: Int) async throws -> AuditPage {
        let actions = AuditEntry.Action.allCases.map(\.rawValue)
        if let action = filter.action, !actions.contains(where: { AuditFilter.matches(action, $0) }) {
            throw MeshError(
                .invalidArgument, "there is no action '\(action.prefix(64))'",
                hint: "use one of these, or the part before its dot: \(actions.joined(separator: ", "))")
        }
        let log: SegmentedLog = try await self.actors.call(AuditActor.path, AuditActor.Command.read(from: nil)).answer
        guard let start = cursor == nil ? log.count : cursor.flatMap({ Int($0) }), 0...log.count ~= start else {
            throw MeshError(.invalidArgument, "'after' is not a cursor", hint: "pass the 'next' of the previous page")
        }
        var entries = [AuditEntry]()
        var end = start
        while end > 0, entries.count < limit, start - end < Self.auditReads.total {
            let first = max(0, end - Self.auditReads.window)
            var lines: [[UInt8]] = []
            while first + lines.count < end {
                let page = try await self.actors.page(of: log, at: AuditActor.path, from: first + lines.count)
                guard !page.isEmpty else { throw MeshError(.internalError, "the audit log has a gap after \(first)") }
                lines += page
            }
            for line in lines.prefix(end - first).reversed() where entries.count < limit {
                let entry = self.shown(try JSON.decode(AuditEntry.self, from: line))
                if filter.matches(entry), self.maySee(entry) { entries.append(entry) }
                end -= 1
            }
        }
        return AuditPage(entries: entries, next: end > 0 ? String(end) : nil)
    }

    /// Nothing can erase the log, so the entry names the owner and not the user.
    func audit(_ erasure: Erasure, isComplete: Bool) async throws {
        var entry = AuditEntry(
            .userErased, self.caller.id ?? self.caller.credential,
            details: [
                "runs": .integer(erasure.runs), "sessions": .integer(erasure.sessions), "complete": .bool(isComplete),
                "actors": erasure.actors == 0 ? nil : erasure.actors.map { .integer($0) },
            ])
        entry.namespace = self.caller.id.flatMap(self.service.namespaces.namespace(ofOwner:))
        entry = entry.signed(by: AuditLog.caller ?? self.caller, on: self.engine.mesh)
        let command = AuditActor.Command.settle(id: randomID(), [entry])
        _ = try await self.actors.call(AuditActor.path, command, as: Ignored.self)
    }

    /// A team sees what its approver has answered in another's run, without that run's owner, namespace or words.
    private func shown(_ entry: AuditEntry) -> AuditEntry {
        guard let team = self.caller.namespace, entry.details[Self.approversTeam]?.string == team else { return entry }
        var entry = entry
        entry.namespace = team
        entry.details = entry.details.filter { ["agent", "question", "answer", "by", "comment"].contains($0.key) }
        return entry
    }

    private func maySee(_ entry: AuditEntry) -> Bool {
        guard self.caller.namespace == nil || self.caller.namespace == entry.namespace else { return false }
        let agent =
            entry.subject.hasPrefix("agent/") ? String(entry.subject.dropFirst(6)) : entry.details["agent"]?.string
        return agent.map(self.caller.mayUse) ?? (self.caller.agents == nil)
    }
}
