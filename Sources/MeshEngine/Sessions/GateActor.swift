package import MeshAPI
package import MeshCore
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
        /// The run that holds a session without files gives it those of a base. It needs `MeshFeature.bases`.
        case beginFiles(run: String, SnapshotHold, callers: [SessionTrace]?)
        case rename(title: String?)
        /// Answers the `Record` and the conversation from an index.
        case read(from: Int?)
        /// Answers the runs that wait, in order.
        case readQueue
        case clear
        /// The changes of a `run` end the wait for it.
        case writeFiles([FileChange], run: String? = nil)
        /// A run without a session is about to complete with changes. It needs `MeshFeature.expectedFiles`.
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
        var capacity = 1
        package var running: [String] = []
        /// The front of the queue. The rest is in `pages`.
        package var waiting: [String] = []
        /// How many at its start return to the gate.
        var returning: Int?
        package var pages: QueuePages?
        var lanes: GateLanes?
        var window: RateWindow?
        var timeToLive: UInt64?
        package var hasEpisodes: Bool?
        /// One `Exchange` for each run that has added to it.
        package var conversation = SegmentedLog()
        /// In ascending order.
        var gaps: [Gap]?
        /// The title that was given to it, and the start of its first message.
        package var title: String?
        package var opening: String?
        /// The usage of the runs that have left.
        var usage: Usage?
        package var user: EndUser?
        /// Since when it has episodes that expire with it. Nil if they outlast it in the agent's log.
        var episodesSince: UInt64?
        /// Its place in the list of sessions.
        var mark: SessionIndex.Mark?
        package var isCopied: Bool?
        var use: SessionUse?
        /// The sessions that were above every run that has added to it.
        package var callers: [SessionTrace]?

        package var owner: String? { self.mark?.owner }
        package var isListed: Bool { self.mark != nil }

        var waitingCount: Int { self.waiting.count + (self.pages?.count ?? 0) + (self.lanes?.count ?? 0) }

        private enum CodingKeys: String, CodingKey {
            case capacity, running, waiting, returning, pages, lanes, timeToLive, hasEpisodes, conversation, usage, user
            case episodesSince, mark, window, gaps, title, opening, isCopied, use, callers
        }
    }

    static let sessionWaitingMax = 4_096
    static let key = "gate"
    /// A shorter queue needs no pages.
    private static let frontMax = 16
    /// Further runs that return join the back.
    private static let returningMax = 4_096
    private static let admissionsPerTurnMax = 256

    /// The pages must fit into the keys that the actor has left: 8 in a session, and 1,000 in a limit.
    let waitingMax: Int
    let pageSize: Int
    /// False while a leader of protocol 7 could take over, which knows no pages.
    let mayUsePages: @Sendable () -> Bool
    /// Whether it keeps a `SessionUse`.
    var keepsUse: @Sendable () -> Bool = { false }

    static func session(mayUsePages: @escaping @Sendable () -> Bool) -> GateActor {
        GateActor(waitingMax: Self.sessionWaitingMax, pageSize: 640, mayUsePages: mayUsePages)
    }

    static func limit(mayUsePages: @escaping @Sendable () -> Bool) -> GateActor {
        GateActor(waitingMax: 125_000, pageSize: 128, mayUsePages: mayUsePages)
    }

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
        var refill = gate.window?.due
        turn.reply(true)
        switch command {
        case .read(let index): return turn.reply(gate, entries: SegmentedLog.page(from: index, in: turn.state))
        case .readQueue:
            return turn.reply(gate.waiting + (gate.pages?.all(in: turn) ?? []) + (gate.lanes?.all(in: turn) ?? []))
        case .enter(let run, let capacity, let returns, let rank, let rejects, let user, let owner, let rate):
            if let user, gate.user ?? user != user, SystemPath.isSegment(run) {
                let error = AgentError(wrapping: MeshError.sessionOfAnotherUser)
                return turn.tell(SystemPath.run(run), RunActor.Command.refused(error))
            }
            // A repeat that is not noticed here is admitted after its run has ended, and leaves at once.
            guard SystemPath.isSegment(run), !gate.running.contains(run), !gate.waiting.contains(run),
                gate.pages?.endsWith(run, in: turn) != true
            else { return }
            if rejects == true, let other = gate.running.first {
                let error = AgentError(wrapping: MeshError.sessionIsBusy(with: other))
                return turn.tell(SystemPath.run(run), RunActor.Command.refused(error))
            }
            let limit = self.mayUsePages() ? self.waitingMax : Self.sessionWaitingMax
            let length =
                gate.waiting.count + (gate.pages?.length(pageSize: self.pageSize) ?? 0)
                + (gate.lanes?.length(pageSize: self.pageSize) ?? 0)
            guard length < limit + (returns == true ? Self.returningMax : 0) else {
                let error = AgentError(
                    .overloaded, "\(limit) runs already wait at \(turn.path)", hint: "try again when some have ended")
                return turn.tell(SystemPath.run(run), RunActor.Command.refused(error))
            }
            if let user, gate.user == nil {
                gate.user = user
                turn.trace(user: user.key)
            }
            if returns != true, self.mayUsePages() { gate.markUsed(by: owner, in: &turn) }
            // A run that returns may have the limit of an older definition.
            if returns != true || gate.running.isEmpty { gate.capacity = max(1, capacity) }
            if let rate {
                gate.window = gate.window ?? RateWindow(rate)
                gate.window?.rate = rate
            }
            if returns == true, case let count = gate.returning ?? 0, count < Self.returningMax {
                gate.waiting.insert(run, at: min(count, gate.waiting.count))
                gate.returning = count + 1
            } else if let rank, self.mayUsePages(), self.addToLane(run, rank: rank, of: &gate, in: &turn) {
                break
            } else if gate.pages == nil, gate.waiting.count < Self.frontMax || !self.mayUsePages() {
                gate.waiting.append(run)
            } else {
                gate.pages = (gate.pages ?? QueuePages()).appending(run, pageSize: self.pageSize, in: &turn)
            }
        case .began(let run):
            if gate.running.contains(run) { gate.window?.countStart(at: turn.now) }
            gate.running.removeAll { $0 == run }
        case .adjust(let capacity, let rate, let run):
            gate.capacity = max(1, capacity)
            if let rate { gate.window?.rate = rate }
            if let run, !gate.running.contains(run), gate.running.count < Self.returningMax { gate.running.append(run) }
        // A timer that has fired early must be set again.
        case .refill: refill = nil
        case .listFiles: return turn.reply(try FileTable.load(turn))
        case .readFile(let path): return turn.reply(try FileTable.load(turn).content(of: path, in: turn))
        case .expectFiles(let run): return try FileTable.changeWriters(adding: run, in: &turn)
        case .writeFiles(let changes, let run):
            if let user = Self.user(ofFiles: turn.path) { turn.trace(user: user) }
            if let run { try FileTable.changeWriters(removing: run, in: &turn) }
            return try FileTable.apply(changes, in: &turn)
        case .openVolume(let id):
            if let user = Self.user(ofFiles: turn.path) { turn.trace(user: user) }
            // Nothing says who writes the shared files.
            if gate.callers != nil {
                gate.noteFilling(for: [], in: &turn)
                turn.store(gate, as: Self.key)
            }
            return try FileTable.openVolume(id, in: &turn)
        case .leave(let run, let files, let usage, let attached, let change, let snapshot, let callers):
            if gate.running.contains(run), !turn.entries.isEmpty || files != nil || snapshot != nil {
                gate.noteFilling(for: callers ?? [], in: &turn)
            }
            if gate.running.contains(run) { gate.updateCopy(in: &turn) }
            if gate.running.contains(run), let usage { gate.usage = (gate.usage ?? Usage()) + usage }
            if gate.running.contains(run), let files { try FileTable.apply(files, in: &turn) }
            if gate.running.contains(run), let snapshot { try FileTable.adopt(snapshot, in: &turn) }
            if gate.running.contains(run), let exchange = turn.entries.first {
                gate.add(exchange, change, attached: attached, in: &turn)
            }
            if !gate.running.contains(run), !gate.waiting.contains(run) {
                gate.pages = gate.pages?.removing(run, in: &turn)
                gate.lanes?.remove(run, in: &turn)
            }
            gate.running.removeAll { $0 == run }
            if gate.waiting.prefix(gate.returning ?? 0).contains(run) { gate.returning? -= 1 }
            gate.waiting.removeAll { $0 == run }
        case .replace(let run, let position, let change):
            guard gate.running.contains(run), let entry = turn.entries.first, 0..<gate.conversation.count ~= position
            else { return }
            gate.conversation.replace(
                position..<position + 1, with: entry, blob: change.body, releasing: change.releases ?? [], in: &turn)
            if position == gate.conversation.count - gate.exchangeCount {
                gate.opening = gate.opening ?? change.opening
            }
        case .rewind(let position, let count, let change, let snapshot, let origin):
            let isNew = try gate.rewind(from: position, of: count, change, in: &turn)
            gate.updateCopy(in: &turn)
            if isNew, let snapshot { try FileTable.adopt(snapshot, origin: origin, in: &turn) }
        case .putFiles(let files, let origin, let old, let count, let owner):
            try gate.put(files, origin: origin, replacing: old, of: count, owner: owner, in: &turn)
        case .beginFiles(let run, let files, let callers):
            guard gate.running.contains(run), try FileTable.load(turn).takesBase else { return }
            gate.noteFilling(for: callers ?? [], in: &turn)
            try FileTable.adopt(files, origin: files, in: &turn)
        case .updateCopy: return gate.updateCopy(in: &turn)
        case .rename(let title): gate.title = title
        case .keep(let run, let milliseconds, let episodes, let shared, let copied):
            guard gate.running.contains(run) else { return }
            gate.isCopied = copied ?? gate.isCopied
            gate.timeToLive = milliseconds
            guard episodes else { break }
            if shared != false {
                gate.episodesSince = nil
            } else if gate.hasEpisodes != true {
                gate.episodesSince = turn.now
            }
            gate.hasEpisodes = true
        case .expire:
            guard gate.running.isEmpty, let life = gate.timeToLive,
                !turn.postponeAfterJump("expire", notDueBefore: (gate.use?.last ?? 0) + life, Command.expire)
            else { return }
            return try self.clear(gate, sharedEpisodes: gate.episodesSince != nil, in: &turn)
        case .expireIfIdle(let milliseconds):
            let used = max(gate.use?.last ?? 0, gate.mark?.time ?? turn.now)
            guard gate.running.isEmpty, gate.timeToLive == nil, used + milliseconds <= turn.now,
                MeshTime.deletionHold == 0
            else { return }
            return try self.clear(gate, sharedEpisodes: gate.episodesSince != nil, in: &turn)
        case .clear:
            if let run = gate.running.first { throw .sessionHasOpenRun(run) }
            return try self.clear(gate, sharedEpisodes: true, in: &turn)
        }
        if self.keepsUse() {
            var use = gate.use ?? SessionUse()
            try use.note(command, in: turn)
            gate.use = use
        }
        gate.window?.advance(to: turn.now)
        self.admit(&gate, in: &turn)
        if let due = gate.window?.due, due != refill { turn.setTimer("refill", after: due - turn.now, Command.refill) }
        if gate.running.isEmpty, let milliseconds = gate.timeToLive {
            turn.setTimer("expire", after: milliseconds, Command.expire)
        }
        if gate.running.isEmpty, gate.window?.due == nil, gate.conversation.count == 0, gate.hasEpisodes != true,
            !FileTable.exists(in: turn)
        {
            Self.remove(gate, in: &turn)
        } else {
            gate.list(in: &turn)
            turn.store(gate, as: Self.key)
        }
    }

    /// The key in a `RunRecord.userFilesPath`.
    private static func user(ofFiles path: ActorPath) -> String? {
        let parts = path.segments
        return parts.count == 4 && parts[1] == SystemPath.files.rawValue ? String(parts[3]) : nil
    }

    private static func remove(_ gate: Record, in turn: inout ActorTurn) {
        if let user = gate.user?.key ?? Self.user(ofFiles: turn.path) { turn.removeTrace(user: user) }
        for caller in gate.callers ?? [] { caller.remove(in: &turn) }
        gate.unlist(in: &turn)
        turn.removeState()
    }

    /// With `sharedEpisodes`, the logs of the agent and the user lose the session's episodes too.
    private func clear(_ gate: Record, sharedEpisodes: Bool, in turn: inout ActorTurn) throws(MeshError) {
        gate.conversation.removeSegments(in: &turn)
        try FileTable.load(turn).release(in: &turn)
        // Logs of episodes have the same commands.
        if gate.hasEpisodes == true { turn.tell(SystemPath.episodes(ofSession: turn.path), Command.clear) }
        if gate.hasEpisodes == true, sharedEpisodes, self.mayUsePages(), let session = SessionPath(turn.path) {
            let command = SegmentActor.Command.forget(member: "session", value: session.name, since: gate.episodesSince)
            for log in session.sharedEpisodes(of: gate.user) { turn.tell(log, command) }
        }
        gate.updateCopy(in: &turn)
        turn.reply(gate.conversation.count > 0)
        Self.remove(gate, in: &turn)
    }

    private func addToLane(_ run: String, rank: GateLanes.Rank, of gate: inout Record, in turn: inout ActorTurn) -> Bool
    {
        var lanes = gate.lanes ?? GateLanes()
        defer { gate.lanes = lanes.isDefault ? nil : lanes }
        let isOwnEmpty = gate.waiting.count == gate.returning ?? 0 && gate.pages == nil
        return lanes.add(run, rank: rank, isOwnEmpty: isOwnEmpty, pageSize: self.pageSize, in: &turn)
    }

    /// At most 256 in a turn, which is within the number of messages that a turn may send.
    private func admit(_ gate: inout Record, in turn: inout ActorTurn) {
        let command = RunActor.Command.admitted(
            gate: turn.path.description, history: gate.conversation.count, user: gate.user?.name)
        let room = min(gate.capacity, gate.window?.room ?? .max) - gate.running.count
        for _ in 0..<min(Self.admissionsPerTurnMax, max(0, room)) {
            guard let run = self.next(of: &gate, in: &turn) else { return }
            turn.tell(SystemPath.run(run), command)
            gate.running.append(run)
            // Each run sets the time to live again, since its definition may have none.
            if gate.timeToLive.take() != nil { turn.cancelTimer("expire") }
        }
    }

    private func next(of gate: inout Record, in turn: inout ActorTurn) -> String? {
        while gate.waiting.isEmpty, let pages = gate.pages {
            let (first, rest) = pages.removingFirst(in: &turn)
            gate.waiting = first.filter { !gate.running.contains($0) }
            gate.pages = rest
        }
        let returning = gate.returning ?? 0
        let isOwnEmpty = gate.waiting.isEmpty
        if returning == 0, let run = gate.lanes?.next(isOwnEmpty: isOwnEmpty, in: &turn) { return run }
        gate.returning = returning > 1 ? returning - 1 : nil
        return isOwnEmpty ? nil : gate.waiting.removeFirst()
    }
}
