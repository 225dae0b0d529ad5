internal import MeshAPI
internal import MeshCapabilities
public import MeshCore
internal import MeshMailboxes
internal import MeshRaft

// Who gets a place on this node, who waits for one, and who gives one up.
extension Residences {
    mutating func place(
        _ question: Question, _ key: Key, at now: Instant, into effects: inout [Effect]
    ) {
        let id = question.query.id
        func tell(_ frame: HostFrame) { effects.append(.tell(frame, key.group, to: question.lead)) }
        // A turn that is under way goes on for the next leader, as long as it is let.
        let isAtTurn = self.residences[key].map { $0.phase == .running && $0.revision == question.query.revision }
        guard !self.isClosed || isAtTurn == true else {
            return tell(.placed(id, key.path, .nowhere(missing: "it is shutting down")))
        }
        // Leaders without a replica of the meta group do not know of a drain, and a successor has to ask what is here.
        let isInherited =
            self.residences[key].map { $0.isUp && ($0.placedFor.term < id.term || $0.activation == nil) } ?? false
        guard isInherited || !self.turnsAway(isMobile: question.isMobile, isPooled: question.pool != nil, at: now)
        else {
            return tell(.placed(id, key.path, .nowhere(missing: "\(Candidate.Obstacle.draining)")))
        }
        guard question.query.revision == question.revision else {
            let known = question.revision == nil ? "no" : "another"
            return tell(.placed(id, key.path, .nowhere(missing: "\(known) definition of it is known there yet")))
        }
        if let residence = self.residences[key] {
            // Ignore a query from a superseded leader or for a superseded activation.
            guard id >= residence.placedFor else { return }
            return self.take(over: key, for: question, at: now, into: &effects)
        }
        if let failure = self.failures[key], failure.until > now {
            return tell(.placed(id, key.path, .unstartable(failure.reason)))
        }
        let pool = question.pool?.name
        let capacity = question.pool?.capacity ?? self.configuration.workersMax
        var free = capacity - (self.occupancy[pool]?.count ?? 0)
        // An activation in a pool ends at once, so its successor need not wait and ask again.
        if pool != nil, free <= 0, self.evictIdle(of: pool, into: &effects) { free = 1 }
        // No other host could take such an actor, and no frame to its leader can get lost.
        let parksAs = pool == nil && !question.isMobile && question.lead == self.host.node ? id : nil
        guard self.occupancy[pool, default: Occupancy()].line.admits(key, free: free, parkingAs: parksAs, at: now)
        else {
            let reason =
                free > 0
                ? "no capacity: the free resources are reserved for actors that asked earlier"
                : """
                no capacity: \(capacity) \(pool.map { "\($0) actors" } ?? "programs") run there, which is the \
                limit
                """
            guard parksAs == nil else { return tell(.placed(id, key.path, .queued(reason: reason))) }
            tell(.placed(id, key.path, .nowhere(missing: reason)))
            self.evictIdle(of: pool, into: &effects)
            return
        }
        self.begin(question, key, at: now, into: &effects)
    }

    /// Whether time alone can give a parked actor a place: a program is idle, or a place is kept for a silent actor.
    public var isLineDue: Bool {
        guard let programs = self.occupancy[nil], programs.line.parkedCount > 0, !self.isClosed else { return false }
        return programs.count < self.configuration.workersMax
            || !programs.idle.isEmpty && programs.ending.count < programs.line.parkedCount
    }

    /// Wakes a parked actor for each free place, and ends idle programs for the others.
    public mutating func serveLine(at now: Instant, into effects: inout [Effect]) {
        guard self.isLineDue else { return }
        let free = self.configuration.workersMax - (self.occupancy[nil]?.count ?? 0)
        while let (key, query) = self.occupancy[nil]?.line.wakeNext(free: free, at: now) {
            effects.append(.tell(.vacancy(query, key.path), key.group, to: self.host.node))
        }
        var lacking = self.occupancy[nil].map { $0.line.parkedCount - $0.ending.count } ?? 0
        while lacking > 0, self.evictIdle(of: nil, idleFor: Self.evictableAfter, at: now, into: &effects) {
            lacking -= 1
        }
    }

    mutating func begin(_ question: Question, _ key: Key, at now: Instant, into effects: inout [Effect]) {
        self.residences[key] = Residence(
            lead: question.lead, placedFor: question.query.id, revision: question.query.revision,
            isMobile: question.isMobile, pool: question.pool?.name,
            forgottenAfter: (question.idleAfter ?? Self.idleAfter) + Self.idleMargin, question: question,
            idleSince: now, upSince: now)
        self.occupancy[question.pool?.name, default: Occupancy()].count += 1
        effects.append(.tell(.starting(question.query.id, key.path), key.group, to: question.lead))
        effects.append(.start(key))
    }

    private mutating func take(over key: Key, for question: Question, at now: Instant, into effects: inout [Effect]) {
        guard var residence = self.residences[key] else { return }
        let id = question.query.id
        let isSuccessor = id.term > residence.placedFor.term
        residence.lead = question.lead
        residence.placedFor = id
        residence.lastOrder = 0
        // The same leader asks again because it has ended the activation; only a successor can want it to go on.
        let isFree = residence.activation == nil || isSuccessor
        if residence.isUp, isFree, residence.ahead.isEmpty, residence.revision == question.revision {
            residence.activation = nil
            residence.next = nil
            residence.idleSince = now
            self.residences[key] = residence
            effects.append(.tell(.placed(id, key.path, .at(self.host)), key.group, to: question.lead))
            return
        }
        residence.question = question
        self.residences[key] = residence
        if residence.isUp { self.end(key, into: &effects) }
        effects.append(.tell(.starting(id, key.path), key.group, to: question.lead))
    }

    /// Ends the residence that has been idle longest, and returns whether there was one. A pool may be large, so only
    /// a sample of it is compared.
    @discardableResult
    mutating func evictIdle(
        of pool: String?, idleFor time: Duration = .zero, at now: Instant = .distantFuture, into effects: inout [Effect]
    ) -> Bool {
        let sample = self.occupancy[pool]?.idle.prefix(pool == nil ? .max : Self.evictionSample).compactMap { key in
            self.residences[key].map { (key: key, since: $0.idleSince) }
        }
        let oldest = sample?.min { ($0.since, $0.key.group, $0.key.path) < ($1.since, $1.key.group, $1.key.path) }
        guard let oldest, oldest.since + time <= now else { return false }
        self.end(oldest.key, into: &effects)
        return true
    }

    /// Ends the longest idle residences of each pool that exceeds the limit, and returns whether all are within it now.
    /// It is for residences whose leader has changed or is on another node. A leader may still need one that has just worked.
    public mutating func evictPooled(beyond limit: Int, at now: Instant, into effects: inout [Effect]) -> Bool {
        var fits = true
        for pool in self.occupancy.keys.compactMap(\.self).sorted() {
            guard let occupancy = self.occupancy[pool], occupancy.count > limit else { continue }
            var excess = -limit
            var idle: [(Instant, GroupID, ActorPath)] = []
            for (key, residence) in self.residences where residence.pool == pool && residence.phase != .ending {
                excess += 1
                guard residence.phase == .idle, residence.idleSince + Self.unusedAfter <= now else { continue }
                idle.append((residence.idleSince, key.group, key.path))
            }
            guard excess > 0 else { continue }
            for (_, group, path) in idle.sorted(by: <).prefix(excess) {
                self.end(Key(group: group, path: path), into: &effects)
            }
            if excess > idle.count { fits = false }
        }
        return fits
    }

    /// Somebody waits for room, and this one has had its own for long enough.
    func owesRoom(_ key: Key, at now: Instant) -> Bool {
        if self.configuration.buggify.forces(.programEvicted, at: now) { return true }
        guard let residence = self.residences[key], self.occupancy[residence.pool]?.line.isWaiting(at: now) == true
        else { return false }
        return residence.turns >= Self.turnsPerRoom || residence.upSince + Self.timePerRoom <= now
    }

    /// The program goes, and its leader is not told: behind the report of a turn that is not committed yet, that would undo the
    /// turn. He hears it when he orders another (`returned`).
    mutating func end(_ key: Key, into effects: inout [Effect]) {
        guard let phase = self.residences[key]?.phase, phase != .ending else { return }
        self.residences[key]?.phase = .ending
        self.residences[key]?.activation = nil
        self.residences[key]?.next = nil
        self.noteIdleness(of: key)
        if self.residences[key]?.pool == nil { self.occupancy[nil]?.ending.insert(key) }
        effects.append(.end(key))
    }
}
