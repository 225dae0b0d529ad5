internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// The reads of the turn that a worker is in, and the time that the turn has waited for them.
struct OpenReads: Sendable {
    enum Step {
        case ask(TurnRead)
        /// A frame for the worker.
        case answer([UInt8])
    }

    /// By the number of the page that each waits for.
    private var reads: [UInt64: WorkerRead] = [:]
    private var lastNumber: UInt64 = 0
    private var waitingSince: ContinuousClock.Instant?
    private var waitedBefore = Duration.zero

    var waited: Duration { self.waitedBefore + (self.waitingSince.map { .now - $0 } ?? .zero) }

    /// - Parameter message: that of the running turn, if there is one.
    mutating func open(_ frame: ScannedFrame, in code: ActorCode?, during message: MessageID?) -> Step {
        guard let number = frame["read"].flatMap({ UInt64(WorkerConnection.word($0)) }) else {
            return .answer(WorkerChannel.rejection(because: "the frame 'read' needs a number in 'read'"))
        }
        func refusal(_ reason: String, hint: String = "docs/reference/worker-protocol.md describes reads") -> Step {
            .answer(WorkerRead.refusal(of: number, MeshError(.invalidArgument, reason, hint: hint)))
        }
        guard let message, frame["message"].map(WorkerConnection.word) == message.description else {
            return refusal("the read does not belong to the running turn", hint: "await it before the method returns")
        }
        guard self.reads.count < TurnRead.openMax else {
            return refusal("a turn may have at most \(TurnRead.openMax) open reads")
        }
        do throws(JSONFields.Mistake) {
            let read = try WorkerRead(frame, number: number, in: code)
            if self.waitingSince == nil { self.waitingSince = .now }
            return self.ask(for: read)
        } catch { return refusal(error.description) }
    }

    /// Returns nil for a page of a turn that has ended.
    mutating func take(_ page: TurnRead.Page) -> Step? {
        guard var read = self.reads.removeValue(forKey: page.number) else { return nil }
        guard let frame = read.take(page) else { return self.ask(for: read) }
        if self.reads.isEmpty { (self.waitedBefore, self.waitingSince) = (self.waited, nil) }
        return .answer(frame)
    }

    mutating func endTurn() { (self.reads, self.waitingSince, self.waitedBefore) = ([:], nil, .zero) }

    private mutating func ask(for read: WorkerRead) -> Step {
        self.lastNumber += 1
        self.reads[self.lastNumber] = read
        return .ask(TurnRead(number: self.lastNumber, read.subject))
    }
}
