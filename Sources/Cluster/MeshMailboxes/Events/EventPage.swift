public import MeshCore
public import MeshRaft

/// Why a listener cannot get all the events after its position.
public enum EventGap: String, Sendable {
    case trimmed
    case newLife = "new_life"
    case restored
}

/// What one read at the leader has found: where an actor's events stand, and some of them.
public struct EventPage: Hashable, Sendable {
    private static let countMax = 1_024
    private static let bytesMax = 256 << 10

    /// The actor's present position.
    public private(set) var head: EventPosition
    /// The number of events that have been trimmed.
    private var trimmed: UInt64
    /// No life of the actor has ended after this place in the log.
    private var lastEnd: UInt64
    /// The kept events that were asked for, or the first of them.
    private(set) var batch: EventBatch

    /// Why the actor's present life does not continue from the position. Nil if it does.
    func discontinuity(after position: EventPosition) -> EventGap? {
        guard position.history == self.head.history else { return .restored }
        let isBeforeLife = position.number == 0 && self.lastEnd <= position.place
        return position.place == self.head.place || isBeforeLife ? nil : .newLife
    }

    /// - Parameter position: one that was given out before this read began.
    func gap(after position: EventPosition) -> EventGap? {
        if let gap = self.discontinuity(after: position) { return gap }
        return position.number > self.head.number ? .restored : position.number < self.trimmed ? .trimmed : nil
    }

    // MARK: Reading

    /// Takes two steps, since the keys of the rows depend on the actor's record.
    public struct Reading: Sendable {
        private let path: ActorPath
        private let life: ActorLife?
        private var page: EventPage

        public static func reads(of path: ActorPath) -> [StateRead] {
            [
                PartitionKeys.totals, PartitionKeys.lastEnd(of: path), PartitionKeys.actor(path, isBusy: true),
                PartitionKeys.actor(path, isBusy: false),
            ].map { .key($0) }
        }

        /// - Parameter answers: those of `reads(of:)`.
        public init(of path: ActorPath, _ answers: [[StorageEntry]], in incarnation: GroupIncarnation) throws(WireError)
        {
            var (applied, lastEnd, life) = (0 as LogIndex, 0 as UInt64, ActorRecord.Life?.none)
            for entry in answers.joined() {
                switch try PartitionKeys.kind(of: entry.key) {
                case .totals: applied = try PartitionTotals(decoding: entry.value).applied
                case .lastEnd:
                    let value = entry.value
                    var reader = WireReader(value.raw)
                    lastEnd = try reader.read()
                default: life = try ActorRecord(decoding: entry.value).life
                }
            }
            let head = EventPosition(of: life, in: incarnation, at: applied)
            self.path = path
            self.life = life?.id
            self.page = EventPage(
                head: head, trimmed: life?.trimmedEvents ?? 0, lastEnd: lastEnd, batch: EventBatch(end: head))
        }

        /// The read of the events after a number. Nil if there are none, or if some of them are gone.
        public func rows(after number: UInt64?) -> StateRead? {
            guard let life = self.life, let number, number >= self.page.trimmed, number < self.page.head.number else {
                return nil
            }
            return .range(
                prefix: PartitionKeys.events(of: self.path, life),
                start: PartitionKeys.event(number + 1, of: self.path, life),
                limit: Int(min(self.page.head.number - number, UInt64(EventPage.countMax))),
                bytesMax: EventPage.bytesMax)
        }

        /// - Parameter rows: the answer to `rows(after:)`, if there was such a read.
        public func page(with rows: [StorageEntry], after number: UInt64?) -> EventPage {
            var page = self.page
            guard let life = self.life, let number, self.rows(after: number) != nil else { return page }
            // Turns between the two reads may have removed rows, but only the oldest ones.
            guard rows.first?.key == PartitionKeys.event(number + 1, of: self.path, life) else {
                page.trimmed = number + 1
                return page
            }
            page.batch = EventBatch(
                rows.map { ActorEvent(row: $0.value) }, end: page.head.at(number + UInt64(rows.count)))
            return page
        }
    }
}

extension EventPage {
    public func encoded() -> [UInt8] {
        var writer = WireWriter()
        self.head.write(to: &writer)
        writer.write(self.trimmed)
        writer.write(self.lastEnd)
        self.batch.write(to: &writer)
        return writer.bytes
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.head = try EventPosition.read(from: &reader)
        self.trimmed = try reader.read()
        self.lastEnd = try reader.read()
        self.batch = try EventBatch.read(from: &reader)
        try reader.end()
    }
}
