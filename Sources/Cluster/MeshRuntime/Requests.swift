internal import MeshCore
internal import MeshMailboxes
internal import Synchronization

/// What came of a request.
enum Answer: Sendable {
    /// The message is durable, or was handed over if it is ephemeral.
    case accepted(MessageID)
    case outcome(MessageID, Outcome)
    /// The outcome of a method that has replied.
    case reply(MessageID, [UInt8], at: EventPosition)
    /// The body of an answer to a query.
    case listing([UInt8])
    /// A member has merged the definitions it was sent.
    case acknowledged
    /// The stream to the peer broke; nothing more will come.
    case disconnected
    /// The deadline passed. A call may know by then that its message was accepted.
    case expired(accepted: Bool)
    /// This node ends before an answer came.
    case closed(accepted: MeshError.Accepted)
    case cancelled
    case tooMany
}

/// Requests that wait for an answer, each with a deadline.
///
/// Numbers begin at a random place with every boot, so an answer to an earlier life meets nobody.
final class Requests: Sendable {
    enum Want: Sendable { case acceptance, outcome }

    /// A request to this node whose answer goes to a callback.
    struct Waiter: Sendable {
        let want: Want
        let deadline: Instant
        let done: @Sendable (Answer) -> Void
    }

    @safe fileprivate struct Entry: Sendable {
        @safe enum Receiver: Sendable {
            /// Having it checked would cost an allocation for each request.
            case task(UnsafeContinuation<Answer, Never>)
            case callback(@Sendable (Answer) -> Void)
        }

        /// Nil for this node.
        let peer: NodeID?
        let want: Want
        let deadline: Instant
        let receiver: Receiver

        /// For nobody but who took the entry out of the table, or could not put it in: so it happens once.
        func resume(with answer: Answer) {
            switch self.receiver {
            case .task(let continuation): unsafe continuation.resume(returning: answer)
            case .callback(let done): done(answer)
            }
        }
    }
    fileprivate struct State: Sendable {
        var isClosed = false
        var entries: [UInt64: Entry] = [:]
        /// Calls whose message is known to be accepted.
        var accepted: Set<UInt64> = []
        var deadlines = DeadlineQueue<UInt64>()
    }

    private let last = Atomic(UInt64.random(in: 1...UInt64.max / 2))
    private let state = Mutex(State())
    private let limit: Int
    private let alarm: Alarm

    /// That wait for their answer.
    var count: Int { self.state.withLock { $0.entries.count } }

    init(limit: Int, alarm: Alarm) {
        self.limit = limit
        self.alarm = alarm
    }

    /// Registers a request, lets `start` send it under its number, and waits for the answer, for the deadline, or for
    /// the task to be cancelled.
    ///
    /// - Parameter abandon: told that nobody waits for the answer any more.
    func perform(
        to peer: NodeID?, want: Want = .acceptance, deadline: Instant,
        abandon: @escaping @Sendable (UInt64) -> Void = { _ in }, _ start: (UInt64) -> Void
    ) async -> Answer {
        let number = self.last.wrappingAdd(1, ordering: .relaxed).newValue
        let answer = await withTaskCancellationHandler {
            await unsafe withUnsafeContinuation { continuation in
                let entry = unsafe Entry(peer: peer, want: want, deadline: deadline, receiver: .task(continuation))
                if let refusal = self.state.withLock({ $0.add(entry, number, limit: self.limit) }) {
                    return entry.resume(with: refusal)
                }
                // Who was cancelled before this was looked for in vain.
                guard !Task.isCancelled else { return self.finish(number, with: .cancelled) }
                self.alarm.ring(by: deadline)
                start(number)
            }
        } onCancel: {
            self.finish(number, with: .cancelled)
        }
        // The handler runs under the task's status lock. `abandon` takes a shard's lock, whose holder may need that one.
        if case .cancelled = answer { abandon(number) }
        return answer
    }

    /// Registers requests under one lock, and returns their numbers. One without a number has had its refusal.
    func add(_ waiters: [Waiter]) -> [UInt64?] {
        guard let due = waiters.lazy.map(\.deadline).min() else { return [] }
        let first = self.last.wrappingAdd(UInt64(waiters.count), ordering: .relaxed).oldValue + 1
        let refusals = self.state.withLock { state in
            zip(first..., waiters).map { number, waiter in
                let entry = Entry(
                    peer: nil, want: waiter.want, deadline: waiter.deadline, receiver: .callback(waiter.done))
                return state.add(entry, number, limit: self.limit)
            }
        }
        self.alarm.ring(by: due)
        return refusals.enumerated().map { index, refusal in
            guard let refusal else { return first + UInt64(index) }
            waiters[index].done(refusal)
            return nil
        }
    }

    /// Forgets a waiter without calling it. False if it has had its answer.
    func remove(_ number: UInt64) -> Bool { self.state.withLock { $0.finish(number) } != nil }

    /// An answer from `peer`; ignored if the request went to somebody else or is over.
    func answered(_ number: UInt64, by peer: NodeID?, _ answer: Answer) {
        let entry = self.state.withLock { state -> Entry? in
            guard let entry = state.entries[number], entry.peer == peer else { return nil }
            if case .accepted = answer, entry.want == .outcome {
                state.accepted.insert(number)
                return nil
            }
            return state.finish(number)
        }
        entry?.resume(with: answer)
    }

    func disconnected(_ peer: NodeID) {
        let numbers = self.state.withLock { state in state.entries.filter { $0.value.peer == peer }.map(\.key) }
        for number in numbers { self.finish(number, with: .disconnected) }
    }

    /// The node ends: nobody waits any longer.
    func close() {
        let entries = self.state.withLock { state in
            state.isClosed = true
            return state.entries.keys.map {
                ($0, accepted: state.accepted.contains($0) ? MeshError.Accepted.yes : .unknown)
            }
        }
        for (number, accepted) in entries { self.finish(number, with: .closed(accepted: accepted)) }
    }

    /// Ends what is due and says when to come again.
    func expire(at now: Instant) -> Instant? {
        var due: [(number: UInt64, accepted: Bool)] = []
        let next = self.state.withLock { state in
            while let number = state.deadlines.popDue(at: now) {
                if state.entries[number] != nil { due.append((number, state.accepted.contains(number))) }
            }
            return state.deadlines.nextDue
        }
        for (number, accepted) in due { self.finish(number, with: .expired(accepted: accepted)) }
        return next
    }

    private func finish(_ number: UInt64, with answer: Answer) {
        self.state.withLock { $0.finish(number) }?.resume(with: answer)
    }
}

extension Requests.State {
    /// Nil if it was taken.
    fileprivate mutating func add(_ entry: Requests.Entry, _ number: UInt64, limit: Int) -> Answer? {
        guard !self.isClosed else { return .closed(accepted: .no) }
        guard self.entries.count < limit else { return .tooMany }
        self.entries[number] = entry
        self.deadlines.add(number, due: entry.deadline)
        // They outlive their requests, most of which are answered soon: now and then only the living are kept.
        if self.deadlines.count > 1024 + 4 * self.entries.count {
            let entries = self.entries
            self.deadlines.keep { entries[$0] != nil }
        }
        return nil
    }

    /// Who waits for the answer. The first one counts.
    fileprivate mutating func finish(_ number: UInt64) -> Requests.Entry? {
        if !self.accepted.isEmpty { self.accepted.remove(number) }
        return self.entries.removeValue(forKey: number)
    }
}
