public import MeshCore

/// What a partition knows of one actor: everything but its messages, its values and its timers.
public struct ActorRecord: Hashable, Sendable {
    /// The activation that may commit.
    public struct Holder: Hashable, Sendable {
        public var token: FencingToken
        public var host: NodeID
        public var boot: UInt64
        /// A turn under it was refused: it builds on what did not happen, and may commit nothing more.
        public var hasEnded = false
        var turns = TurnWindow()
    }

    /// A message that was tried and is still here.
    public struct Trial: Hashable, Sendable {
        public var offset: MailboxOffset
        /// Grants for it since a turn of the actor was applied.
        public var grants: UInt8 = 0
        public var failures: UInt16 = 0
        /// The failures in which the handler answered with an error.
        public var errors: UInt16 = 0
        /// Log time before which it is not tried again.
        public var retryAt: UInt64 = 0

        /// As `retryAt`, it says that the message waits for room among the dead letters.
        static let never = UInt64.max - 1
        public var isUnburied: Bool { self.retryAt == Self.never }
    }

    /// How many turns were applied.
    public internal(set) var version: UInt64 = 0 {
        // An actor whose life has ended must not keep the name of a caller.
        didSet { if self.version == 0 { self.lastChange = nil } }
    }
    public internal(set) var lastChange: LastChange?
    public internal(set) var holder: Holder?
    /// By priority; those that were never used are not there.
    public private(set) var lanes: [MailboxLane] = []
    /// By offset.
    public private(set) var trials: [Trial] = []
    public internal(set) var timerCount: UInt32 = 0
    public internal(set) var life: Life?
    var ticks = WaitingTicks()

    public init() {}

    /// Waiting messages.
    public var count: UInt64 { self.lanes.reduce(0) { $0 + $1.count } }
    public var byteCount: UInt64 { self.lanes.reduce(0) { $0 + $1.byteCount } }
    public var isBusy: Bool { self.lanes.contains { !$0.isEmpty } }
    /// The token that a new grant has to expect.
    public var token: FencingToken? { self.holder?.token }
    /// What waits at the head of the mailbox, whether or not its time has come.
    public var first: MailboxOffset? { self.lanes.lazy.compactMap(\.first).first }

    public func contains(_ offset: MailboxOffset) -> Bool {
        self.lanes.first { $0.priority == offset.priority }?.contains(offset.number) ?? false
    }

    /// The first waiting message that is not before `offset`.
    public func first(from offset: MailboxOffset) -> MailboxOffset? {
        for lane in self.lanes {
            guard let priority = offset.priority, lane.priority >= priority else { continue }
            let number = lane.priority == priority ? offset.number : 0
            if let found = lane.first(from: number) { return MailboxOffset(lane.priority, found) }
        }
        return nil
    }

    public func trial(of offset: MailboxOffset) -> Trial? { self.trials.first { $0.offset == offset } }

    var gapCount: Int { self.lanes.reduce(0) { max($0, $1.gaps.count) } }
    /// A lane stores the number of its gaps in 16 bits.
    var hasRoomForGap: Bool { self.gapCount < Int(UInt16.max) }

    // MARK: Messages

    /// `floor` is where the numbers of a new lane begin.
    mutating func append(_ priority: Envelope.Priority, byteCount: Int, floor: UInt64) -> MailboxOffset {
        if let place = self.lanes.firstIndex(where: { $0.priority == priority }) {
            return self.lanes[place].append(byteCount: byteCount)
        }
        let place = self.lanes.firstIndex { $0.priority > priority } ?? self.lanes.count
        self.lanes.insert(MailboxLane(priority, from: floor), at: place)
        return self.lanes[place].append(byteCount: byteCount)
    }

    /// False if it does not wait, and then nothing has changed.
    mutating func consume(_ offset: MailboxOffset, byteCount: UInt32) -> Bool {
        guard let place = self.lanes.firstIndex(where: { $0.priority == offset.priority }) else { return false }
        guard self.lanes[place].consume(offset.number, byteCount: byteCount) else { return false }
        self.trials.removeAll { $0.offset == offset }
        self.ticks.remove(at: offset)
        return true
    }

    // MARK: Trials

    /// Changes what is known of the attempts at a message; false if too many other messages wait for another.
    mutating func tried(_ offset: MailboxOffset, limit: Int, _ change: (inout Trial) -> Void) -> Bool {
        if let place = self.trials.firstIndex(where: { $0.offset == offset }) {
            change(&self.trials[place])
            return true
        }
        guard self.trials.count < limit else { return false }
        let place = self.trials.firstIndex { $0.offset > offset } ?? self.trials.count
        var trial = Trial(offset: offset)
        change(&trial)
        self.trials.insert(trial, at: place)
        return true
    }

    /// A turn was applied: no message kills every host. What was only granted, and did not fail, is as good as untried.
    mutating func forgetGrants() {
        guard self.trials.contains(where: { $0.grants > 0 }) else { return }
        for place in self.trials.indices { self.trials[place].grants = 0 }
        self.trials.removeAll { $0.failures == 0 && !$0.isUnburied }
    }
}

/// Which turns of one token were applied: the highest number, and the 64 up to it. What is older counts as applied.
public struct TurnWindow: Hashable, Sendable {
    public static let width: UInt64 = 64

    public private(set) var highest: UInt64 = 0
    /// Bit n: `highest - n` was applied.
    private var seen: UInt64 = 0

    public init() {}

    public func isFresh(_ number: UInt64) -> Bool {
        if number > self.highest { return true }
        let age = self.highest - number
        return age < Self.width && self.seen & (1 << age) == 0
    }

    mutating func insert(_ number: UInt64) {
        if number > self.highest {
            let shift = number - self.highest
            self.seen = (shift < Self.width ? self.seen << shift : 0) | 1
            self.highest = number
        } else if self.highest - number < Self.width {
            self.seen |= 1 << (self.highest - number)
        }
    }
}

// Version, [life], [last change], number of turns, timers, holder, lanes, trials, [ticks].
extension ActorRecord {
    private static let formatVersion: UInt8 = 1
    /// Adds `Trial.errors`. It is written only if there are any.
    private static let formatVersionWithErrors: UInt8 = 2
    /// Is added to the version if a life follows.
    private static let lifeFlag: UInt8 = 0x80
    /// Is added to the version if a last change follows.
    private static let changeFlag: UInt8 = 0x20

    public func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: 128)
        let hasErrors = self.trials.contains { $0.errors > 0 }
        let format = hasErrors ? Self.formatVersionWithErrors : Self.formatVersion
        writer.write(format | (self.life == nil ? 0 : Self.lifeFlag) | (self.lastChange == nil ? 0 : Self.changeFlag))
        self.life?.write(to: &writer)
        self.lastChange?.write(to: &writer)
        writer.write(self.version)
        writer.write(self.timerCount)
        writer.write((self.holder == nil ? 0 : 1) as UInt8)
        if let holder = self.holder { writer.write(holder) }
        writer.write(UInt8(self.lanes.count))
        for lane in self.lanes { writer.write(lane) }
        writer.write(UInt8(self.trials.count))
        for trial in self.trials {
            writer.write(trial.offset.rawValue)
            writer.write(trial.grants)
            writer.write(trial.failures)
            if hasErrors { writer.write(trial.errors) }
            writer.write(trial.retryAt)
        }
        if !self.ticks.isEmpty { self.ticks.write(to: &writer) }
        return writer.bytes
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        let first = try reader.read(UInt8.self)
        let format = first & ~(Self.lifeFlag | Self.changeFlag)
        let hasErrors = format == Self.formatVersionWithErrors
        guard hasErrors || format == Self.formatVersion else { throw WireError(.unsupportedVersion, at: 0) }
        if first & Self.lifeFlag != 0 { self.life = try Life.read(from: &reader) }
        if first & Self.changeFlag != 0 { self.lastChange = try LastChange.read(from: &reader) }
        self.version = try reader.read()
        self.timerCount = try reader.read()
        self.holder = try reader.flag() ? try reader.holder() : nil
        for _ in 0..<(try reader.read(UInt8.self)) {
            let start = reader.offset
            let lane = try reader.lane()
            if let last = self.lanes.last, last.priority >= lane.priority { throw WireError(.invalidValue, at: start) }
            self.lanes.append(lane)
        }
        for _ in 0..<(try reader.read(UInt8.self)) {
            let start = reader.offset
            let trial = Trial(
                offset: try reader.mailboxOffset(), grants: try reader.read(), failures: try reader.read(),
                errors: hasErrors ? try reader.read() : 0, retryAt: try reader.read())
            guard self.trials.last.map({ $0.offset < trial.offset }) ?? true, self.contains(trial.offset) else {
                throw WireError(.invalidValue, at: start)
            }
            self.trials.append(trial)
        }
        guard hasErrors == self.trials.contains(where: { $0.errors > 0 }) else { throw WireError(.invalidValue, at: 0) }
        if !reader.isAtEnd {
            self.ticks = try WaitingTicks.read(from: &reader)
            let offsets = self.ticks.all.map(\.offset)
            guard !offsets.isEmpty, offsets.allSatisfy(self.contains), Set(offsets).count == offsets.count else {
                throw WireError(.invalidValue, at: reader.offset)
            }
        }
        try reader.end()
    }
}

extension WireWriter {
    fileprivate mutating func write(_ holder: ActorRecord.Holder) {
        self.write(holder.token)
        self.write(holder.host)
        self.write(holder.boot)
        self.write((holder.hasEnded ? 1 : 0) as UInt8)
        holder.turns.write(to: &self)
    }
}

extension WireReader {
    fileprivate mutating func holder() throws(WireError) -> ActorRecord.Holder {
        var holder = ActorRecord.Holder(token: try self.fencingToken(), host: try self.nodeID(), boot: try self.read())
        holder.hasEnded = try self.flag()
        holder.turns = try TurnWindow.read(from: &self)
        return holder
    }
}

extension TurnWindow {
    fileprivate func write(to writer: inout WireWriter) {
        writer.write(self.highest)
        writer.write(self.seen)
    }

    fileprivate static func read(from reader: inout WireReader) throws(WireError) -> TurnWindow {
        var window = TurnWindow()
        window.highest = try reader.read()
        window.seen = try reader.read()
        return window
    }
}
