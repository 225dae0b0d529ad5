internal import HeapModule
internal import MeshCore

/// Clients' sessions (Ongaro 2014, §6.3): the highest request of each that was applied.
///
/// A session is forgotten by its last use in log time, in the order of (last use, id), a few with each entry. So the order,
/// and with it the state, does not depend on when this replica was started: the heap may hold older uses than the true
/// ones, but whatever it gives up first with the true one is the least recently used.
struct SessionTable: Sendable {
    struct Session: Hashable, Sendable {
        var lastUsed: UInt64
        /// The highest request that was applied or refused for good; those below it were too, for numbers have no gaps.
        var highest: UInt64
        /// What the disk holds is older.
        fileprivate var isTouched = false

        init(lastUsed: UInt64, highest: UInt64) {
            self.lastUsed = lastUsed
            self.highest = highest
        }
    }

    private struct Use: Comparable, Sendable {
        var at: UInt64
        var session: SessionID

        static func < (left: Use, right: Use) -> Bool { (left.at, left.session) < (right.at, right.session) }
    }

    private var sessions: [SessionID: Session] = [:]
    private var uses = Heap<Use>()
    private var touched: [SessionID] = []

    var count: Int { self.sessions.count }

    subscript(id: SessionID) -> Session? { self.sessions[id] }

    /// As the disk holds it.
    mutating func learn(_ id: SessionID, _ session: Session) {
        precondition(self.sessions.updateValue(session, forKey: id) == nil, "session \(id) was opened twice")
        self.uses.insert(Use(at: session.lastUsed, session: id))
    }

    mutating func open(_ id: SessionID, at logTime: UInt64) {
        self.learn(id, Session(lastUsed: logTime, highest: 0))
        self.use(id, at: logTime, highest: 0)
    }

    mutating func use(_ id: SessionID, at logTime: UInt64, highest: UInt64) {
        var session = Session(lastUsed: logTime, highest: highest)
        session.isTouched = true
        guard let before = self.sessions.updateValue(session, forKey: id) else {
            preconditionFailure("session \(id) is not open")
        }
        if !before.isTouched { self.touched.append(id) }
    }

    /// Writes those that were used since this was last called: each changes with every request, and is written once for many.
    mutating func flush(into buffer: inout WriteBuffer) {
        for id in self.touched {
            guard let session = self.sessions[id], session.isTouched else { continue }
            self.sessions[id] = Session(lastUsed: session.lastUsed, highest: session.highest)
            buffer.put(PartitionKeys.session(id), session.encoded())
        }
        self.touched.removeAll(keepingCapacity: true)
    }

    /// Removes up to `limit` sessions that were not used since `logTime`, the least recently used first.
    mutating func expire(unusedSince logTime: UInt64, limit: Int) -> [SessionID] {
        var expired: [SessionID] = []
        while expired.count < limit, let use = self.uses.min, use.at < logTime {
            guard let session = self.sessions[use.session] else { preconditionFailure("\(use.session) has gone") }
            if session.lastUsed > use.at {
                self.uses.replaceMin(with: Use(at: session.lastUsed, session: use.session))
            } else {
                self.uses.removeMin()
                self.sessions[use.session] = nil
                expired.append(use.session)
            }
        }
        return expired
    }
}

extension SessionTable.Session {
    func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: 8 + 8)
        writer.write(self.lastUsed)
        writer.write(self.highest)
        return writer.bytes
    }

    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.lastUsed = try reader.read()
        self.highest = try reader.read()
        try reader.end()
    }
}
