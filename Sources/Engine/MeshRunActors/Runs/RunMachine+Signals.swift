internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore

extension RunMachine {
    private static let unreceivedNamesMax = 4

    private var signals: SignalQueue { (try? self.turn.load(SignalQueue.key)) ?? SignalQueue() }

    private mutating func save(_ queue: SignalQueue) {
        self.turn.store(queue, as: SignalQueue.key)
        self.record.open?.unreceived =
            queue.waiting.isEmpty ? nil : Array(Set(queue.waiting.map(\.name)).sorted().prefix(Self.unreceivedNamesMax))
    }

    mutating func putBack(_ signal: RunSignal, of key: String) {
        var queue = self.signals
        guard case let token = digest(self.turn.runID, key).prefix(16) + " returned",
            !queue.tokens.contains(String(token))
        else { return }
        queue.insert(signal, from: key)
        queue.tokens = (queue.tokens + [String(token)]).suffix(SignalQueue.countMax)
        self.save(queue)
        self.append(.ended(StepEnd(key: key, error: .canceled, at: self.turn.now)))
        self.deliverSignals()
    }

    mutating func receive(_ signal: RunSignal, token: String) throws(MeshError) {
        var queue = self.signals
        if let known = queue.tokens.first(where: { $0.hasPrefix(token.prefix { $0 != " " }) }) {
            guard known == token else {
                throw MeshError(
                    .conflict, "this idempotency key belongs to a signal with another input",
                    hint: "use a new key for a new signal")
            }
            return self.turn.reply(SignalReceipt.stored)
        }
        if let successor = self.record.lineage?.successor { return self.turn.reply(SignalReceipt.moved(to: successor)) }
        guard let open = self.record.open, open.ending == nil else {
            let status = (self.record.open?.stop ?? self.record.open?.undoing)?.status ?? self.record.status
            return self.turn.reply(SignalReceipt.ended(status))
        }
        queue.waiting.append(signal)
        // A signal that the run waits for always fits, or others could block it for ever.
        guard
            open.waits.receivers.contains(where: { self.matches(signal, $0) })
                || queue.waiting.count <= SignalQueue.countMax
                    && queue.waiting.reduce(0, { $0 + $1.name.utf8.count + $1.input.bytes.count })
                        <= SignalQueue.bytesMax
        else { return self.turn.reply(SignalReceipt.full) }
        queue.tokens = (queue.tokens + [token]).suffix(SignalQueue.countMax)
        self.save(queue)
        self.deliverSignals()
        self.turn.reply(SignalReceipt.stored)
    }

    mutating func addReceiver(_ key: String, of name: String, timeout: UInt64?) {
        self.record.open?.waits.receivers.append(RunRecord.Receiver(key: key, name: name))
        guard let timeout else { return }
        let error = AgentError(
            .signalTimeout, "the signal \(name) did not come within \(Duration.milliseconds(timeout))")
        self.turn.setTimer(
            Self.timer(ofSleep: key), after: timeout, RunActor.Command.waitEnded(StepEnd(key: key, error: error)))
    }

    /// In a retry, a name may contain the id of this run or of an earlier one, which a copied step has given to the sender.
    private func matches(_ signal: RunSignal, _ receiver: RunRecord.Receiver) -> Bool {
        guard let earlier = self.record.lineage?.earlier else { return signal.name == receiver.name }
        func own(_ name: String) -> String { earlier.reduce(name) { $0.replacing(run: $1, with: self.turn.runID) } }
        return own(signal.name) == own(receiver.name)
    }

    mutating func deliverSignals() {
        var queue = self.signals
        for receiver in self.record.open?.waits.receivers ?? [] {
            guard let index = queue.waiting.firstIndex(where: { self.matches($0, receiver) }) else { continue }
            let signal = queue.take(at: index, for: receiver.key)
            self.save(queue)
            self.turn.cancelTimer(Self.timer(ofSleep: receiver.key))
            self.endWait(StepEnd(key: receiver.key, result: signal.input))
        }
    }

    /// When the run ends without a successor. The senders were told that their signals are stored.
    mutating func noteUnreceivedSignals() {
        let counts = Dictionary(self.signals.waiting.map { ($0.name, 1) }, uniquingKeysWith: +)
        guard !counts.isEmpty else { return }
        self.record.unreceived = counts
    }

    /// The entry of a message to the run's successor.
    mutating func takeSignals() -> [[UInt8]] {
        guard let bytes = self.turn.state[SignalQueue.key] else { return [] }
        self.turn.state[SignalQueue.key] = nil
        self.record.unreceived = nil
        return [bytes]
    }

    /// They go before those that the run has.
    mutating func adoptSignals(_ bytes: [UInt8]?) {
        guard var queue = bytes.flatMap({ try? JSON.decode(SignalQueue.self, from: $0) }) else { return }
        let own = self.signals
        // The positions are those of another journal.
        queue.waiting = queue.waiting.map { RunSignal(name: $0.name, input: $0.input) }
        queue.positions = nil
        queue.waiting += own.waiting
        queue.tokens += own.tokens
        self.save(queue)
    }
}
