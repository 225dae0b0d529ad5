internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRuntime

/// Two more actors of the ledgers' kind, which destroy themselves again and again.
///
/// Each life draws a name, and puts that into its state, rows, timers and callbacks. None of these may meet another life.
extension ClusterSimulation {
    private enum MortalMethod: String {
        case live, die, echo, refuse
        /// Sets so many timers that the end of the life cannot cancel them in its own turn.
        case hoard

        var body: [UInt8] { Array(#"{"$method":"\#(self.rawValue)"}"#.utf8) }
    }

    private static let lifeKey = "life"
    private static let check = "nothing outlives its actor"

    /// Nobody waits for the outcome.
    mutating func sendToMortals() {
        guard self.scenario.hasLives, self.now < self.scenario.healAt, self.random.below(12) == 0 else { return }
        let path = Ledger.mortals[self.random.below(Ledger.mortals.count)].path
        for _ in 0...self.random.below(4) {
            let method: MortalMethod = self.random.below(3) == 0 ? .die : self.random.below(24) == 0 ? .hoard : .live
            let message = Message(id: MessageID(using: &self.random), body: method.body)
            let letter = Letter(path, Envelope(message, kind: self.random.below(2) == 0 ? .ask : .tell))
            for process in self.hosts.compactMap(\.process) {
                let request = MessageRequest(
                    requester: Requester(node: process.id, number: 0), letter: letter, waitLimit: .seconds(2))
                self.submit(.message(request), to: self.placement.partition(of: path).group, on: process.place)
            }
        }
    }

    mutating func turn(ofMortal order: TurnOrder, _ state: inout ActorState) -> TurnReport.End {
        let envelope = order.envelope
        if let life = envelope.callback?.call ?? (envelope.kind == .timer ? envelope.message.body : nil),
            life != state[Self.lifeKey]
        {
            self.partitions.report(Self.check, at: self.now, "a \(envelope.kind) reached a later life of \(order.path)")
        }
        var result = TurnResult()
        switch envelope.message.body {
        case MortalMethod.refuse.body:
            return .failed(.refusal, MeshError(.handlerFailed, "refused, as simulated", accepted: .yes))
        case MortalMethod.live.body: result = self.live(order, &state, timers: 1)
        case MortalMethod.hoard.body: result = self.live(order, &state, timers: Turn.timersMax)
        case MortalMethod.die.body:
            result = self.live(order, &state, timers: 1)
            state[Self.lifeKey] = nil
        default: break
        }
        result.changes = state.takeChanges() + result.changes
        result.keys = state.count
        if envelope.message.body == MortalMethod.die.body { result.endLife() }
        return .finished(result)
    }

    private mutating func live(_ order: TurnOrder, _ state: inout ActorState, timers: Int) -> TurnResult {
        let life = state[Self.lifeKey] ?? Array("life \(self.random.next())".utf8)
        state[Self.lifeKey] = life
        let number = self.random.below(8)
        var result = TurnResult(changes: [StateChange(table: "t", key: RowKey([.integer(Int64(number))]), value: life)])
        // The end of a life mostly comes before a hoard is due.
        let due = self.wall + (timers > 1 ? 1_000 : UInt64(self.random.below(300)))
        result.timers = (0..<timers).map { .set(name: "\(timers)/\($0)", due: due, schedule: "", body: life) }
        let isRefused = number == 0
        var question = Envelope(
            Message(id: MessageID(using: &self.random), body: (isRefused ? MortalMethod.refuse : .echo).body),
            kind: .ask)
        question.callbacks = Callbacks(onReply: number == 1 ? nil : life, onError: life)
        result.letters = [Letter(Ledger.mortals[self.random.below(Ledger.mortals.count)].path, question)]
        return result
    }

    /// At the end, the disk has only rows and timers of the present lives.
    mutating func checkMortals(in machines: [KeyValueStore?]) throws(WireError) {
        for path in Ledger.mortals.map(\.path) where self.scenario.hasLives {
            guard let machine = machines[Int(self.placement.partition(of: path).index)] else { continue }
            func values(_ prefix: [UInt8]) -> [[UInt8]] {
                machine.read(.range(prefix: prefix, start: prefix, limit: .max, bytesMax: .max)).map(\.value)
            }
            var life: [UInt8] = []
            for value in values(PartitionKeys.values(of: path)) { life = try StateValue(decoding: value).bytes }
            var isClean = values([PartitionKeys.Kind.row.rawValue] + path.description.utf8).allSatisfy { $0 == life }
            for value in values(PartitionKeys.timers(of: path))
            where try TimerRecord(decoding: value).content != .reminder(life) { isClean = false }
            if !isClean { self.partitions.report(Self.check, at: self.now, "\(path) has data of an ended life") }
        }
    }
}
