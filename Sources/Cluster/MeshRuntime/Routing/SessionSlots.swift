internal import DequeModule
internal import MeshCore
internal import MeshMailboxes

/// The sessions of this node with one partition, each with one request in flight (as the slots of NFS 4.1, RFC 8881,
/// 2.10.6), and who waits for one.
struct SessionSlots: Sendable {
    struct Slot: Hashable, Sendable {
        let session: SessionID
        /// The number of its next request. Under it nothing was ever applied, and nothing that is still under way can be.
        var next: UInt64 = 1
    }

    /// Open and being opened.
    static let slotsMax = 256

    /// The one used last is used first, so that those that are not needed any more expire.
    private var free: [Slot] = []
    private var inUse = 0
    private(set) var opening = 0
    private var line: Deque<UInt64> = []
    /// Those of the line that have not left it.
    private var waiting: Set<UInt64> = []
    /// Who was asked for one and could not open it.
    private(set) var asked: NodeID?
    /// How often somebody else was named since one was opened, or since a pause.
    private var hops = 0

    mutating func take() -> Slot? {
        guard let slot = self.free.popLast() else { return nil }
        self.inUse += 1
        return slot
    }

    /// - Parameter slot: as it may be used next; nil if nobody knows what became of its request.
    mutating func give(back slot: Slot?) {
        self.inUse -= 1
        if let slot { self.free.append(slot) }
    }

    mutating func wait(_ request: UInt64) {
        guard self.waiting.insert(request).inserted else { return }
        self.line.append(request)
    }

    mutating func leave(_ request: UInt64) {
        guard self.waiting.remove(request) != nil, self.line.count > 2 * self.waiting.count + 64 else { return }
        self.line.removeAll { !self.waiting.contains($0) }
    }

    /// Who goes on now that a slot is free.
    mutating func nextInLine() -> UInt64? {
        guard !self.free.isEmpty else { return nil }
        while let next = self.line.popFirst() { if self.waiting.remove(next) != nil { return next } }
        return nil
    }

    mutating func nobodyElse() -> [UInt64] {
        defer { (self.line, self.waiting) = ([], []) }
        return self.line.filter { self.waiting.contains($0) }
    }

    // MARK: Opening

    var isEmpty: Bool { self.free.isEmpty && self.inUse == 0 }

    /// How many more are to be opened for those that wait.
    var missing: Int {
        let room = Self.slotsMax - self.free.count - self.inUse - self.opening
        return max(0, min(self.waiting.count - self.opening, room))
    }

    mutating func beginOpening() { self.opening += 1 }
    mutating func opened(_ session: SessionID) {
        self.opening -= 1
        self.free.append(Slot(session: session))
        self.hops = 0
    }
    mutating func notOpened(by node: NodeID) {
        self.opening -= 1
        self.asked = node
    }

    /// Whether who was named is asked at once: two that name each other must not be asked in turn without a pause.
    mutating func hop() -> Bool {
        self.hops += 1
        return self.hops <= PartitionRouter.hopsMax
    }

    mutating func paused() { self.hops = 0 }
}
