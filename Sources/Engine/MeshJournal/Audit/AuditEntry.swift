public import MeshAPI
public import MeshRuns

/// One answer to a question, or one change to the mesh. It is a stored format, and the API shows it as it is.
public struct AuditEntry: Codable, Sendable {
    /// The actions. An entry stores their text, so that a node can list those of a newer release.
    public enum Action: String, CaseIterable, Sendable {
        case questionAnswered = "question.answered"
        case definitionCreated = "definition.created"
        case definitionUpdated = "definition.updated"
        case definitionDeleted = "definition.deleted"
        case draftRun = "draft.run"
        case apiKeyCreated = "apikey.created"
        case apiKeyReplaced = "apikey.replaced"
        case apiKeyUpdated = "apikey.updated"
        case apiKeyRevoked = "apikey.revoked"
        case secretSet = "secret.set"
        case secretDeleted = "secret.deleted"
        case userErased = "user.erased"
        case keyInstalled = "key.installed"
        case keyUsed = "key.used"
        case keyRemoved = "key.removed"
        case memberJoined = "member.joined"
        case memberDrained = "member.drained"
        case memberUndrained = "member.undrained"
        case memberLeft = "member.left"
        case memberEvicted = "member.evicted"
        case meshRecovered = "mesh.recovered"
        case meshResumed = "mesh.resumed"
        case meshConfigured = "mesh.configured"
        case meshFounded = "mesh.founded"
        case backupTaken = "backup.taken"
        case backupRecorded = "backup.recorded"
        case scheduleSet = "schedule.set"
        case scheduleDeleted = "schedule.deleted"
        case schedulePaused = "schedule.paused"
        case scheduleResumed = "schedule.resumed"
        case scheduleRun = "schedule.run"
        case queuePaused = "queue.paused"
        case queueResumed = "queue.resumed"
        case runsCanceled = "runs.canceled"
        case runsRetried = "runs.retried"
        case stepSettled = "step.settled"
        case runsDeleted = "runs.deleted"
        case deadLettersReplayed = "deadletters.replayed"
        case deadLettersPurged = "deadletters.purged"
        case actorErased = "actor.erased"
        case actorRestarted = "actor.restarted"
        case actorPatched = "actor.patched"
        case actorRestored = "actor.restored"
        case actorRetried = "actor.retried"
        case actorSkipped = "actor.skipped"
        case actorPinned = "actor.pinned"
        case actorMessaged = "actor.messaged"
        case documentStored = "document.stored"
        case documentDeleted = "document.deleted"
        case dataWritten = "data.written"
        case dataDeleted = "data.deleted"
        case toolExecuted = "tool.executed"
        case eventRaised = "event.raised"
        /// A request to a route for admins that has no action of its own.
        case adminRequest = "admin.request"
    }

    /// RFC 3339.
    public var time = ""
    public var action: String
    /// A run, `KIND/NAME` of a definition, a key or a member.
    public var subject: String
    /// See `Answer.credential`. What a node does by itself has `node:self`.
    public var credential = ""
    /// The namespace whose admins and observers see the entry.
    public var namespace: String?
    /// Where the request arrived.
    public var node = ""
    public var details: [String: JSONValue]
    /// The node stopped, or lost its quorum, before it knew whether the change took effect.
    public var isUncertain: Bool?

    private enum CodingKeys: String, CodingKey {
        case time, action, subject, credential, namespace, node, details
        case isUncertain = "uncertain"
    }

    public init(_ action: Action, _ subject: String, details: [String: JSONValue?] = [:]) {
        self.action = action.rawValue
        self.subject = subject
        self.details = details.compactMapValues(\.self)
    }

    package var uncertain: AuditEntry {
        var entry = self
        entry.isUncertain = true
        return entry
    }
}

/// A page of the audit log, newest first.
public struct AuditPage: Codable, Sendable {
    public var entries: [AuditEntry]
    /// The value of `after` for the next page; nil after the last one. A page may be short and still have a next one.
    @Nullable public var next: String?

    package init(entries: [AuditEntry], next: String? = nil) { (self.entries, self.next) = (entries, next) }
}
