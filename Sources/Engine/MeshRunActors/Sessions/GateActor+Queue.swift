internal import MeshAPI
package import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore

// How runs wait at a gate, and in which order it admits them.
extension GateActor {
    /// A run that asks for a place; see `Command.enter`.
    struct Arrival {
        var run: String
        var capacity: Int
        var returns: Bool
        var rank: GateLanes.Rank?
        var rejects: Bool
        var user: EndUser?
        var owner: String?
        var rate: RunRate?
    }

    /// A shorter queue needs no pages.
    private static let frontMax = 16
    /// Further runs that return join the back.
    fileprivate static let returningMax = 4_096
    private static let admissionsPerTurnMax = 256

    /// Returns false for a run that is refused, or that the gate has already.
    func enqueue(_ arrival: Arrival, at gate: inout Record, in turn: inout ActorTurn) -> Bool {
        let run = arrival.run
        guard SystemPath.isSegment(run) else { return false }
        if let user = arrival.user, gate.user ?? user != user {
            turn.tell(
                SystemPath.run(run), RunActor.Command.refused(AgentError(wrapping: MeshError.sessionOfAnotherUser)))
            return false
        }
        // A repeat that is not noticed here is admitted after its run has ended, and leaves at once.
        guard !gate.running.contains(run), !gate.waiting.contains(run), gate.pages?.endsWith(run, in: turn) != true
        else { return false }
        if let error = self.refusal(of: arrival, at: gate, path: turn.path) {
            turn.tell(SystemPath.run(run), RunActor.Command.refused(error))
            return false
        }
        if let user = arrival.user, gate.user == nil {
            gate.user = user
            turn.trace(user: user.key)
        }
        if !arrival.returns { gate.markUsed(by: arrival.owner, in: &turn) }
        // A run that returns may have the limit of an older definition.
        if !arrival.returns || gate.running.isEmpty { gate.capacity = max(1, arrival.capacity) }
        if let rate = arrival.rate {
            gate.window = gate.window ?? RateWindow(rate)
            gate.window?.rate = rate
        }
        self.place(arrival, at: &gate, in: &turn)
        return true
    }

    private func refusal(of arrival: Arrival, at gate: Record, path: ActorPath) -> AgentError? {
        if arrival.rejects, let other = gate.running.first {
            return AgentError(wrapping: MeshError.sessionIsBusy(with: other))
        }
        let length =
            gate.waiting.count + (gate.pages?.length(pageSize: self.pageSize) ?? 0)
            + (gate.lanes?.length(pageSize: self.pageSize) ?? 0)
        guard length >= self.waitingMax + (arrival.returns ? Self.returningMax : 0) else { return nil }
        return AgentError(
            .overloaded, "\(self.waitingMax) runs already wait at \(path)", hint: "try again when some have ended")
    }

    private func place(_ arrival: Arrival, at gate: inout Record, in turn: inout ActorTurn) {
        let run = arrival.run
        if arrival.returns, case let count = gate.returning ?? 0, count < Self.returningMax {
            gate.waiting.insert(run, at: min(count, gate.waiting.count))
            gate.returning = count + 1
        } else if let rank = arrival.rank, self.addToLane(run, rank: rank, of: &gate, in: &turn) {
            return
        } else if gate.pages == nil, gate.waiting.count < Self.frontMax {
            gate.waiting.append(run)
        } else {
            gate.pages = (gate.pages ?? QueuePages()).appending(run, pageSize: self.pageSize, in: &turn)
        }
    }

    private func addToLane(_ run: String, rank: GateLanes.Rank, of gate: inout Record, in turn: inout ActorTurn) -> Bool
    {
        var lanes = gate.lanes ?? GateLanes()
        defer { gate.lanes = lanes.isDefault ? nil : lanes }
        let isOwnEmpty = gate.waiting.count == gate.returning ?? 0 && gate.pages == nil
        return lanes.add(run, rank: rank, isOwnEmpty: isOwnEmpty, pageSize: self.pageSize, in: &turn)
    }

    /// At most 256 in a turn, which is within the number of messages that a turn may send.
    func admit(_ gate: inout Record, in turn: inout ActorTurn) {
        let command = RunActor.Command.admitted(
            gate: turn.path.description, history: gate.conversation.count, user: gate.user?.name)
        let room = min(gate.capacity, gate.window?.room ?? .max) - gate.running.count
        for _ in 0..<min(Self.admissionsPerTurnMax, max(0, room)) {
            guard let run = self.next(of: &gate, in: &turn) else { return }
            turn.tell(SystemPath.run(run), command)
            gate.running.append(run)
            // Each run sets the time to live again, since its definition may have none.
            if gate.timeToLive.take() != nil { turn.cancelTimer("expire") }
        }
    }

    private func next(of gate: inout Record, in turn: inout ActorTurn) -> String? {
        while gate.waiting.isEmpty, let pages = gate.pages {
            let (first, rest) = pages.removingFirst(in: &turn)
            gate.waiting = first.filter { !gate.running.contains($0) }
            gate.pages = rest
        }
        let returning = gate.returning ?? 0
        let isOwnEmpty = gate.waiting.isEmpty
        if returning == 0, let run = gate.lanes?.next(isOwnEmpty: isOwnEmpty, in: &turn) { return run }
        gate.returning = returning > 1 ? returning - 1 : nil
        return isOwnEmpty ? nil : gate.waiting.removeFirst()
    }
}

extension GateActor.Record {
    /// The runs that wait, in order.
    func queue(in turn: ActorTurn) -> [String] {
        self.waiting + (self.pages?.all(in: turn) ?? []) + (self.lanes?.all(in: turn) ?? [])
    }

    mutating func countStart(of run: String, at now: UInt64) {
        if self.running.contains(run) { self.window?.countStart(at: now) }
        self.running.removeAll { $0 == run }
    }

    mutating func adjust(capacity: Int, rate: RunRate?, adding run: String?) {
        self.capacity = max(1, capacity)
        if let rate { self.window?.rate = rate }
        if let run, !self.running.contains(run), self.running.count < GateActor.returningMax {
            self.running.append(run)
        }
    }

    /// Removes a run, whether it holds a place or waits for one.
    mutating func dequeue(_ run: String, in turn: inout ActorTurn) {
        if !self.running.contains(run), !self.waiting.contains(run) {
            self.pages = self.pages?.removing(run, in: &turn)
            self.lanes?.remove(run, in: &turn)
        }
        self.running.removeAll { $0 == run }
        if self.waiting.prefix(self.returning ?? 0).contains(run) { self.returning? -= 1 }
        self.waiting.removeAll { $0 == run }
    }
}

extension MeshError {
    package static func sessionIsBusy(with run: String) -> MeshError {
        MeshError(
            .conflict, "the session is busy with run \(run)",
            hint: "send the message again when that run has ended, or with on_busy 'queue', 'steer' or 'interrupt'")
    }
}
