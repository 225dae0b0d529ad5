internal import MeshCore
internal import MeshRaft

/// Numbers the lead's proposals, reads, confirmations and activations, and remembers what each read is for.
struct LeadQuestions: Sendable {
    enum Purpose: Sendable {
        case record(ActorPath)
        case load(ActorPath)
        case refill(ActorPath)
        case outbox(Outbox.Read)
        case timers
        /// The timers that a turn changes.
        case armed(ActorPath)
        case turnRead(StartedRead)
        case erasure(ActorPath)
        case life(LifeWork.Read)
        case keys([RefusedRequest])
        /// The key of a call that may run before it is stored.
        case key(Letter)
    }

    private var lastNumber: UInt64
    private var purposes: [UInt64: Purpose] = [:]

    init(lastNumber: UInt64 = 0) { self.lastNumber = lastNumber }

    var readCount: Int { self.purposes.count }

    /// The numbers go on in the next term, so that a late answer is not taken for the answer to a new question.
    var successor: LeadQuestions { LeadQuestions(lastNumber: self.lastNumber) }

    mutating func number() -> UInt64 {
        self.lastNumber += 1
        return self.lastNumber
    }

    /// Begins a read, and returns its number.
    @discardableResult
    mutating func read(
        _ reads: [StateRead], for purpose: Purpose, isOfDisk: Bool = false, into effects: inout PartitionLead.Effects
    ) -> UInt64 {
        let number = self.number()
        self.purposes[number] = purpose
        effects.read(number, reads, isOfDisk: isOfDisk)
        return number
    }

    /// Ends a read. Returns nil if an earlier term has begun it.
    mutating func answered(_ number: UInt64) -> Purpose? { self.purposes.removeValue(forKey: number) }
}
