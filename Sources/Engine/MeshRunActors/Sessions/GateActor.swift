package import MeshAPI
package import MeshCore
package import MeshJournal
internal import MeshRuns
package import MeshStore
package import MeshWorkspaces

/// Admits runs in order, a limited number at once.
///
/// A session is a gate for one run that also keeps the conversation and the files. An agent's `max_concurrency` is a
/// gate without them, and the files of its runs without a session are in a gate that no run enters.
/// The gate of a `rate` has a `RateWindow`.
package struct GateActor: CommandActor {
    package enum Command: Codable, Sendable {
        /// A run that `returns` has had a place before, and goes ahead of new ones. One that `rejects` fails instead of
        /// waiting. A session belongs to the first `user` that enters it.
        case enter(
            run: String, capacity: Int, returns: Bool? = nil, rank: GateLanes.Rank? = nil, rejects: Bool? = nil,
            user: EndUser? = nil, owner: String? = nil, rate: RunRate? = nil)
        /// The run leaves the gate of a rate, and counts as a start.
        case began(run: String)
        /// The agent's limit or rate has changed. A `run` that has begun before it takes a place without waiting.
        case adjust(capacity: Int, rate: RunRate?, run: String? = nil)
        /// Starts have left the rate's window.
        case refill
        /// The run's exchange follows as an entry, if it adds one to the conversation. `attached` has its files.
        case leave(
            run: String, files: [FileChange]? = nil, usage: Usage? = nil, attached: Blob? = nil,
            change: EntryChange? = nil, snapshot: SnapshotHold? = nil, callers: [SessionTrace]? = nil)
        /// The run that holds the session gives a position the entry that follows.
        case replace(run: String, position: Int, EntryChange)
        /// Empties the entries from a position, if the conversation still has `count`. An entry to add may follow.
        case rewind(from: Int, count: Int, EntryChange, snapshot: SnapshotHold? = nil, origin: SnapshotHold? = nil)
        /// Gives an idle session these files, if it still has that snapshot and `count` entries.
        case putFiles(SnapshotHold, origin: SnapshotHold, replacing: Snapshot?, count: Int, owner: String?)
        /// The run that holds a session without files gives it those of a base.
        case beginFiles(run: String, SnapshotHold, callers: [SessionTrace]?)
        case rename(title: String?)
        /// Answers the `Record` and the conversation from an index.
        case read(from: Int?)
        /// Answers the runs that wait, in order.
        case readQueue
        case clear
        /// The changes of a `run` end the wait for it.
        case writeFiles([FileChange], run: String? = nil)
        /// A run without a session is about to complete with changes.
        /// Without a run, it only forgets those whose changes have not come.
        case expectFiles(run: String?)
        /// Answers the `FileTable`.
        case listFiles
        /// Answers its `StoredBytes`, or null.
        case readFile(String)
        /// Answers the id of the shared files, which is the given one unless they have one.
        case openVolume(String)
        /// What the run's agent keeps. The session is deleted if no run enters for `milliseconds` after this one.
        /// Its `episodes` then leave the agent's log too, unless they are `shared` with other sessions.
        /// Once it is `copied`, each change goes to its `SystemPath.copy`.
        case keep(run: String, milliseconds: UInt64?, episodes: Bool, shared: Bool? = nil, copied: Bool? = nil)
        case expire
        /// Deletes a session that has no `keep`, and has not been used for so long.
        case expireIfIdle(milliseconds: UInt64)
        /// Its episodes have changed.
        case updateCopy
    }

    /// A stored format, like `JournalEntry`.
    package struct Record: Codable, Sendable {
        package var capacity = 1
        package var running: [String] = []
        /// The front of the queue. The rest is in `pages`.
        package var waiting: [String] = []
        /// How many at its start return to the gate.
        var returning: Int?
        package var pages: QueuePages?
        var lanes: GateLanes?
        var window: RateWindow?
        package var timeToLive: UInt64?
        package var hasEpisodes: Bool?
        /// One `Exchange` for each run that has added to it.
        package var conversation = SegmentedLog()
        /// In ascending order.
        package var gaps: [Gap]?
        /// The title that was given to it, and the start of its first message.
        package var title: String?
        package var opening: String?
        /// The usage of the runs that have left.
        package var usage: Usage?
        package var user: EndUser?
        /// Since when it has episodes that expire with it. Nil if they outlast it in the agent's log.
        var episodesSince: UInt64?
        /// Its place in the list of sessions.
        var mark: SessionMark?
        package var isCopied: Bool?
        var use: SessionUse?
        /// The sessions that were above every run that has added to it.
        package var callers: [SessionTrace]?

        package var owner: String? { self.mark?.owner }
        package var isListed: Bool { self.mark != nil }

        package var waitingCount: Int { self.waiting.count + (self.pages?.count ?? 0) + (self.lanes?.count ?? 0) }

        private enum CodingKeys: String, CodingKey {
            case capacity, running, waiting, returning, pages, lanes, timeToLive, hasEpisodes, conversation, usage, user
            case episodesSince, mark, window, gaps, title, opening, isCopied, use, callers
        }
    }

    package static let sessionWaitingMax = 4_096
    static let key = "gate"

    package static let session = GateActor(waitingMax: GateActor.sessionWaitingMax, pageSize: 640, keepsUse: true)
    package static let files = GateActor(waitingMax: GateActor.sessionWaitingMax, pageSize: 640, keepsUse: false)
    package static let limit = GateActor(waitingMax: 125_000, pageSize: 128, keepsUse: false)

    /// The pages must fit into the keys that the actor has left: 8 in a session, and 1,000 in a limit.
    let waitingMax: Int
    let pageSize: Int
    /// Whether it keeps a `SessionUse`.
    let keepsUse: Bool

    package func isRead(_ command: Command) -> Bool {
        switch command {
        case .read, .readQueue, .listFiles, .readFile: true
        case .enter, .began, .refill, .leave, .clear, .writeFiles, .openVolume, .keep, .expire: false
        case .replace, .rewind, .rename, .putFiles, .beginFiles, .updateCopy, .adjust, .expireIfIdle: false
        case .expectFiles: false
        }
    }

    package func demand(of command: Command) -> MessageDemand {
        switch command {
        case .clear, .rewind, .openVolume, .expireIfIdle: .nothing
        // It may delete files. Any new content has been accepted already, as chunks.
        case .putFiles(_, _, .some, _, _): .nothing
        case .writeFiles(let changes, _): changes.allSatisfy { $0.content == nil } ? .nothing : .newWork
        default: .progress
        }
    }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        var gate = try turn.load(Self.key) ?? Record()
        // A timer that has fired early must be set again.
        let refill: UInt64? = if case .refill = command { nil } else { gate.window?.due }
        turn.reply(true)
        guard try self.perform(command, on: &gate, in: &turn) else { return }
        if self.keepsUse {
            var use = gate.use ?? SessionUse()
            try use.note(command, in: turn)
            gate.use = use
        }
        gate.window?.advance(to: turn.now)
        self.admit(&gate, in: &turn)
        if let due = gate.window?.due, due != refill { turn.setTimer("refill", after: due - turn.now, Command.refill) }
        Self.storeOrRemove(&gate, in: &turn)
    }

    /// Returns whether the turn goes on to admit runs and to store the record.
    private func perform(_ command: Command, on gate: inout Record, in turn: inout ActorTurn) throws(MeshError) -> Bool
    {
        switch command {
        case .enter(let run, let capacity, let returns, let rank, let rejects, let user, let owner, let rate):
            let arrival = Arrival(
                run: run, capacity: capacity, returns: returns == true, rank: rank, rejects: rejects == true,
                user: user, owner: owner, rate: rate)
            return self.enqueue(arrival, at: &gate, in: &turn)
        case .began(let run):
            gate.countStart(of: run, at: turn.now)
            return true
        case .adjust(let capacity, let rate, let run):
            gate.adjust(capacity: capacity, rate: rate, adding: run)
            return true
        case .refill: return true
        case .leave(let run, let files, let usage, let attached, let change, let snapshot, let callers):
            if gate.running.contains(run) {
                if !turn.entries.isEmpty || files != nil || snapshot != nil {
                    gate.noteFilling(for: callers ?? [], in: &turn)
                }
                gate.updateCopy(in: &turn)
                if let usage { gate.usage = (gate.usage ?? Usage()) + usage }
                if let files { try FileTable.apply(files, in: &turn) }
                if let snapshot { try FileTable.adopt(snapshot, in: &turn) }
                if let exchange = turn.entries.first { gate.add(exchange, change, attached: attached, in: &turn) }
            }
            gate.dequeue(run, in: &turn)
            return true
        case .replace(let run, let position, let change): return gate.replace(position, for: run, change, in: &turn)
        case .rewind(let position, let count, let change, let snapshot, let origin):
            let isNew = try gate.rewind(from: position, of: count, change, in: &turn)
            gate.updateCopy(in: &turn)
            if isNew, let snapshot { try FileTable.adopt(snapshot, origin: origin, in: &turn) }
            return true
        case .rename(let title):
            gate.title = title
            return true
        case .putFiles(let files, let origin, let old, let count, let owner):
            try gate.put(files, origin: origin, replacing: old, of: count, owner: owner, in: &turn)
            return true
        case .beginFiles(let run, let files, let callers):
            return try gate.begin(files, for: run, callers: callers, in: &turn)
        case .keep(let run, let milliseconds, let episodes, let shared, let copied):
            guard gate.running.contains(run) else { return false }
            gate.isCopied = copied ?? gate.isCopied
            gate.timeToLive = milliseconds
            if episodes { gate.keepEpisodes(shared: shared != false, at: turn.now) }
            return true
        case .read(let index): turn.reply(gate, entries: SegmentedLog.page(from: index, in: turn.state))
        case .readQueue: turn.reply(gate.queue(in: turn))
        case .updateCopy: gate.updateCopy(in: &turn)
        case .listFiles: turn.reply(try FileTable.load(turn))
        case .readFile(let path): turn.reply(try FileTable.load(turn).content(of: path, in: turn))
        case .expectFiles(let run): try FileTable.changeWriters(adding: run, in: &turn)
        case .writeFiles(let changes, let run): try Self.write(changes, of: run, in: &turn)
        case .openVolume(let id): try gate.openVolume(id, in: &turn)
        case .expire: try self.expire(gate, in: &turn)
        case .expireIfIdle(let milliseconds): try self.expire(gate, ifIdleFor: milliseconds, in: &turn)
        case .clear:
            if let run = gate.running.first { throw .sessionHasOpenRun(run) }
            try self.clear(gate, sharedEpisodes: true, in: &turn)
        }
        return false
    }
}
