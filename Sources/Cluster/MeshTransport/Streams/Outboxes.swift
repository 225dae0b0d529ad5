public import MeshCore
internal import NIOCore
internal import Synchronization

/// Frames waiting to be sent, per peer; offered and taken by any thread.
///
/// Each peer has two bounded lanes, so that messages, however many, never keep a membership frame from leaving. In the control
/// lane the signs of life go first and have room of their own: behind megabytes of log entries for a slow peer they would
/// come when it has been given up. In the bulk lane pieces of snapshots have room of their own, and only now and then go before a
/// message.
public final class Outboxes: Sendable {
    public enum Lane: Sendable { case control, bulk }

    /// Where frames of a kind wait.
    private enum Place {
        case life, control, bulk, snapshot

        init(_ frame: PeerFrame) {
            switch frame.kind == .relay ? RelayFrame.carriedKind(of: frame) ?? .relay : frame.kind {
            case .membership, .heartbeat, .diagnosis, .relay: self = .life
            case .keyring, .consensus, .placement: self = .control
            case .definitions, .query, .answer, .partition, .hosting: self = .bulk
            case .snapshot: self = .snapshot
            }
        }
    }

    public enum Offer: Hashable, Sendable { case full, tooLarge, schedule, alreadyScheduled }

    /// In each place; one batch may exceed it if it finds the place empty.
    static let laneBytesMax = 8 << 20
    private static let frameOverhead = 64
    /// While both wait, one piece of a snapshot goes for so many messages: a replica must catch up under load, too.
    private static let framesPerPiece = 8

    private struct Queue {
        var frames = CircularBuffer<PeerFrame>()
        var bytes = 0

        func hasRoom(for more: Int) -> Bool {
            more == 0 || self.bytes == 0 || self.bytes + more <= Outboxes.laneBytesMax
        }
    }

    private struct Outbox {
        var life = Queue()
        var control = Queue()
        var bulk = Queue()
        var snapshot = Queue()
        /// Frames of `bulk` since the last one of `snapshot`.
        var framesSincePiece = 0
        var isScheduled = false
        /// The writer of the open stream, if there is one.
        var writer: StreamWriter?

        var bytes: Int { self.life.bytes + self.control.bytes + self.bulk.bytes + self.snapshot.bytes }
        var isEmpty: Bool { self.next(.control) == nil && self.next(.bulk) == nil }

        subscript(place: Place) -> Queue {
            get {
                switch place {
                case .life: self.life
                case .control: self.control
                case .bulk: self.bulk
                case .snapshot: self.snapshot
                }
            }
            _modify {
                switch place {
                case .life: yield &self.life
                case .control: yield &self.control
                case .bulk: yield &self.bulk
                case .snapshot: yield &self.snapshot
                }
            }
        }

        /// The next place to take from.
        func next(_ lane: Lane) -> Place? {
            switch lane {
            case .control: self.life.frames.isEmpty ? self.control.frames.isEmpty ? nil : .control : .life
            case .bulk:
                if self.snapshot.frames.isEmpty {
                    self.bulk.frames.isEmpty ? nil : .bulk
                } else {
                    self.bulk.frames.isEmpty || self.framesSincePiece >= Outboxes.framesPerPiece ? .snapshot : .bulk
                }
            }
        }

        mutating func take(_ lane: Lane) -> PeerFrame? {
            guard let place = self.next(lane), let frame = self[place].frames.popFirst() else { return nil }
            self[place].bytes -= frame.body.count + Outboxes.frameOverhead
            if lane == .bulk { self.framesSincePiece = place == .snapshot ? 0 : self.framesSincePiece + 1 }
            return frame
        }

        mutating func takeHeartbeat() -> PeerFrame? {
            guard let index = self.life.frames.firstIndex(where: { $0.kind == .heartbeat }) else { return nil }
            let frame = self.life.frames.remove(at: index)
            self.life.bytes -= frame.body.count + Outboxes.frameOverhead
            return frame
        }
    }

    private let outboxes = Mutex<[NodeID: Outbox]>([:])

    public init() {}

    /// All of `frames` or none.
    public func offer(_ frames: [PeerFrame], to node: NodeID) -> Offer {
        guard frames.allSatisfy({ $0.body.count + PeerFrame.headerBytes <= PeerFrame.bytesMax }) else {
            return .tooLarge
        }
        let size = { (place: Place) in
            frames.reduce(0) { Place($1) == place ? $0 + $1.body.count + Self.frameOverhead : $0 }
        }
        let life = size(.life)
        let control = size(.control)
        let bulk = size(.bulk)
        let snapshot = size(.snapshot)
        return self.outboxes.withLock { outboxes in
            // Taken out and put back, so that the queues are changed in place and not copied.
            var outbox = outboxes.removeValue(forKey: node) ?? Outbox()
            defer { outboxes[node] = outbox }
            guard outbox.life.hasRoom(for: life), outbox.control.hasRoom(for: control),
                outbox.bulk.hasRoom(for: bulk), outbox.snapshot.hasRoom(for: snapshot)
            else { return .full }
            for frame in frames { outbox[Place(frame)].frames.append(frame) }
            outbox.life.bytes += life
            outbox.control.bytes += control
            outbox.bulk.bytes += bulk
            outbox.snapshot.bytes += snapshot
            defer { outbox.isScheduled = true }
            return outbox.isScheduled ? .alreadyScheduled : .schedule
        }
    }

    /// Call before taking: whoever offers from now on schedules anew.
    public func beginTaking(for node: NodeID) { self.outboxes.withLock { $0[node]?.isScheduled = false } }

    public func take(_ lane: Lane, for node: NodeID) -> PeerFrame? {
        self.outboxes.withLock { $0[node]?.take(lane) }
    }

    func takeHeartbeat(for node: NodeID) -> PeerFrame? { self.outboxes.withLock { $0[node]?.takeHeartbeat() } }

    public func hasFrames(_ lane: Lane, for node: NodeID) -> Bool {
        self.outboxes.withLock { $0[node]?.next(lane) != nil }
    }

    func attach(_ writer: StreamWriter?, for node: NodeID) {
        self.outboxes.withLock { $0[node, default: Outbox()].writer = writer }
    }

    /// Sends what waits on the calling thread. False: the event loop has to.
    func writeNow(to node: NodeID) -> Bool {
        guard let writer = self.outboxes.withLock({ $0[node]?.writer }) else { return false }
        if case .done = writer.writeNow(from: self, for: node) { return true }
        return false
    }

    /// True if frames were lost by it.
    @discardableResult
    public func discard(for node: NodeID) -> Bool {
        self.outboxes.withLock { outboxes in
            guard let outbox = outboxes.removeValue(forKey: node) else { return false }
            return !outbox.isEmpty
        }
    }

    /// The total number of bytes queued for all peers.
    var waitingBytes: Int {
        self.outboxes.withLock { $0.values.reduce(0) { $0 + $1.bytes } }
    }

    var peersWaiting: [NodeID] {
        self.outboxes.withLock { outboxes in
            outboxes.filter { !$0.value.isEmpty }.keys.sorted()
        }
    }
}
