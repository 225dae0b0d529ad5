internal import MeshCore

/// Thrifty replication (Moraru, Andersen, Kaminsky, SOSP 2013), hedged (Dean, Barroso, *The Tail at Scale*, 2013).
///
/// A few small entries go at once to as many followers as a quorum needs. The others are the reserve: they get them a moment later,
/// in one message, so that each of them has fewer messages to read, writes to make durable and answers to give.
extension Raft {
    /// The order in which followers campaign when their leader has gone (`courtesy`). In each group another one is the first.
    func turn(of place: Int, among count: Int) -> Int { (place + Int(self.group.number)) % count }

    /// At first those who would campaign last, for they may hold less than the others. Anew with each change of the replicas.
    mutating func chooseReserve() {
        guard let followers = self.leadership?.followers else { return }
        let voters = followers.indices.filter { self.replicas.isVoter(followers[$0].id) }
        let needed = self.replicas.isVoter(self.id) ? self.replicas.quorum - 1 : voters.count
        for place in followers.indices { self.leadership?.followers[place].isReserve = false }
        for (index, place) in voters.enumerated() where self.turn(of: index, among: voters.count) >= needed {
            self.leadership?.followers[place].isReserve = true
        }
    }

    /// Whether the reserve can wait for what it lacks, which is noted; otherwise it gets that now.
    mutating func reserveWaits(at now: Instant) -> Bool {
        self.judgeReserve()
        guard let first = self.firstOwedToReserve, let leadership = self.leadership, now >= leadership.hurriesUntil,
            self.isLittle(from: first), self.canSpareReserve
        else {
            self.leadership?.reserveWait = nil
            return false
        }
        let soon = now + self.settings.reserveAfter
        var wait =
            leadership.reserveWait
            ?? .init(until: max(soon, self.settings.aligned(soon + self.settings.reserveLag, at: now)))
        if self.commit >= self.log.last.index {
            wait.hedge = nil
        } else if wait.hedge == nil {
            wait.hedge = (max(first, self.commit + 1), soon)
        }
        guard now >= wait.due else {
            self.leadership?.reserveWait = wait
            return true
        }
        self.leadership?.reserveWait = nil
        self.noteSpeed(late: wait.hedge.flatMap { $0.at <= now && $0.index > self.commit ? $0.index : nil }, at: now)
        return false
    }

    /// Who is often late by itself, for a slow disk of its own or a long way to everybody, seldom tries to do without the reserve.
    private mutating func noteSpeed(late index: LogIndex?, at now: Instant) {
        guard let hurry = self.leadership?.hurry else { return }
        guard let index else {
            self.leadership?.hurry = max(hurry / 2, self.settings.hurry.lowerBound)
            return
        }
        self.leadership?.late = index
        self.leadership?.hurriesUntil = now + hurry
        self.leadership?.hurry = min(hurry * 2, self.settings.hurry.upperBound)
    }

    /// An entry that was late is committed: whoever was needed and still lacks it changes places with one in reserve that has it.
    private mutating func judgeReserve() {
        guard let index = self.leadership?.late, index <= self.commit, let followers = self.leadership?.followers else {
            return
        }
        self.leadership?.late = nil
        let voters = followers.indices.filter { self.replicas.isVoter(followers[$0].id) }
        let slow = voters.filter { !followers[$0].isReserve && followers[$0].match < index }
        let swift = voters.filter { followers[$0].isReserve && followers[$0].match >= index }
        for (slow, swift) in zip(slow, swift) {
            self.leadership?.followers[slow].isReserve = true
            self.leadership?.followers[swift].isReserve = false
        }
    }

    private var firstOwedToReserve: LogIndex? {
        guard let followers = self.leadership?.followers else { return nil }
        var first = self.log.last.index + 1
        for place in followers.indices where followers[place].mayWait { first = min(first, followers[place].next) }
        return first <= self.log.last.index ? first : nil
    }

    /// Whoever has much to send needs everybody, and the first of them to answer.
    private func isLittle(from first: LogIndex) -> Bool {
        let last = self.log.last.index
        return last - first < self.settings.reserveEntriesMax
            && self.log.byteCount(after: first - 1, through: last) <= self.settings.reserveBytesMax
    }

    /// Those who are asked at once are a quorum with this leader, and nothing speaks against one of them.
    private var canSpareReserve: Bool {
        guard let leadership = self.leadership, leadership.isReady, leadership.transfer == nil,
            self.history.latest.index <= self.commit
        else { return false }
        return leadership.followers.allSatisfy { $0.isReserve || $0.isSound || !self.replicas.isVoter($0.id) }
    }
}

extension Progress {
    /// In reserve, and not being looked after.
    var mayWait: Bool {
        guard case .replicate = self.mode else { return false }
        return self.isReserve
    }

    fileprivate var isSound: Bool {
        guard case .replicate = self.mode else { return false }
        return !self.isShort && !self.isDoubted
    }
}
