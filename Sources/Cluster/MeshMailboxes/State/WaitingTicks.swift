internal import MeshCore

/// Where the ticks of an actor's timers wait in its mailbox, so that a change of a timer can take its tick back.
struct WaitingTicks: Hashable, Sendable {
    struct Tick: Hashable, Sendable {
        /// Of the timer's name.
        var name: Fingerprint
        var offset: MailboxOffset
        var byteCount: UInt32
    }

    /// Oldest first.
    private(set) var all: [Tick] = []

    var isEmpty: Bool { self.all.isEmpty }

    subscript(name: String) -> Tick? {
        guard !self.isEmpty else { return nil }
        let name = Fingerprint(of: Array(name.utf8))
        return self.all.first { $0.name == name }
    }

    mutating func add(_ name: String, at offset: MailboxOffset, byteCount: Int) {
        self.all.append(Tick(name: Fingerprint(of: Array(name.utf8)), offset: offset, byteCount: UInt32(byteCount)))
    }

    mutating func remove(at offset: MailboxOffset) {
        if let place = self.all.firstIndex(where: { $0.offset == offset }) { self.all.remove(at: place) }
    }

    func write(to writer: inout WireWriter) {
        writer.write(UInt32(self.all.count))
        for tick in self.all {
            writer.write(tick.name)
            writer.write(tick.offset.rawValue)
            writer.write(tick.byteCount)
        }
    }

    static func read(from reader: inout WireReader) throws(WireError) -> WaitingTicks {
        var ticks = WaitingTicks()
        for _ in 0..<(try reader.read(UInt32.self)) {
            ticks.all.append(
                Tick(name: try reader.fingerprint(), offset: try reader.mailboxOffset(), byteCount: try reader.read()))
        }
        return ticks
    }
}
