internal import Metrics

// The stored format is one flat object. A reader ignores the keys that it does not know.
extension OpenRun: Codable {
    private enum CodingKeys: String, CodingKey {
        case providers, throttled, closing, joined, hasNewGates, formerGate, wasPaused
        case gates, admitted, history, timeout, watchers, dispatch, isScheduled, due, claim, failures, isParked
        case wasParked, stall, waits, sleepEnd, place, canceledWaits, questions, timeoutDue, timeoutLeft, budget
        case spent, needsWorker, stop, usage, unreported, isUnpriced, waitStarts, stallStep, stallTried, trial
        case clock, delayEnd, isDelayed
        case waitsForVersion, receivers, hasUndo, unsettled, undoing, hold, tried, unreceived, stallReport
    }

    package init(from decoder: any Decoder) throws {
        OpenRun.countDecoded(1)
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        func required<Value: Decodable>(_ key: CodingKeys) throws -> Value {
            try fields.decode(Value.self, forKey: key)
        }
        func optional<Value: Decodable>(_ key: CodingKeys) throws -> Value? {
            try fields.decodeIfPresent(Value.self, forKey: key)
        }
        func flag(_ key: CodingKeys) throws -> Bool { try optional(key) ?? false }
        self.gates = try Gates(
            all: required(.gates), admitted: required(.admitted), history: required(.history),
            absence: optional(.place),
            hasChanged: optional(.hasNewGates), former: optional(.formerGate))
        (self.watchers, self.dispatch, self.failures) = try (
            required(.watchers), required(.dispatch), required(.failures)
        )
        if let claim: RunRecord.Claim = try optional(.claim) {
            self.phase = .executing(claim)
        } else if try flag(.isParked) {
            self.phase = try optional(.hold).map(Phase.held) ?? .parked
        } else if try flag(.isDelayed) {
            self.phase = .delayed
        } else if self.gates.next == nil {
            self.phase = try .queued(due: optional(.due), wasParked: flag(.wasParked))
        }
        self.ending = try optional(.undoing).map(Ending.undoing) ?? optional(.stop).map(Ending.stopping)
        self.stall = try optional(.stall).map {
            try Stall(
                reason: $0, step: optional(.stallStep), since: optional(.stallTried), tried: optional(.tried) ?? [],
                trial: optional(.trial), report: optional(.stallReport))
        }
        self.waits = try Waits(
            byKey: required(.waits), sleepEnd: optional(.sleepEnd), canceled: optional(.canceledWaits) ?? [],
            receivers: optional(.receivers) ?? [], starts: optional(.waitStarts))
        self.timeout = try optional(.timeout).map {
            try Timeout(limit: $0, due: optional(.timeoutDue), left: optional(.timeoutLeft))
        }
        (self.clock, self.delayEnd) = try (optional(.clock), optional(.delayEnd))
        self.costs = try Costs(
            budget: optional(.budget), spent: optional(.spent), usage: required(.usage),
            unreported: optional(.unreported), isUnpriced: optional(.isUnpriced))
        (self.isScheduled, self.needsWorker) = try (flag(.isScheduled), flag(.needsWorker))
        (self.waitsForVersion, self.hasUndo) = try (flag(.waitsForVersion), flag(.hasUndo))
        (self.providers, self.waits.throttled) = try (optional(.providers), optional(.throttled) ?? [])
        self.waits.wasPaused = try optional(.wasPaused)
        (self.closing, self.joined) = try (optional(.closing), optional(.joined))
        self.unsettled.keys = try optional(.unsettled) ?? []
        (self.questions, self.unreceived) = try (optional(.questions), optional(.unreceived))
    }

    package func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        func put(_ key: CodingKeys, _ value: (some Encodable)?) throws {
            try fields.encodeIfPresent(value, forKey: key)
        }
        func flag(_ key: CodingKeys, _ isSet: Bool) throws { if isSet { try fields.encode(true, forKey: key) } }
        func list(_ key: CodingKeys, _ list: [some Encodable]) throws {
            if !list.isEmpty { try fields.encode(list, forKey: key) }
        }
        switch self.phase {
        case .held(let fork):
            try put(.isParked, true)
            try put(.hold, fork)
        case .delayed:
            try put(.isParked, false)
            try put(.isDelayed, true)
        case .gated: try put(.isParked, false)
        case .queued(let due, let wasParked):
            try put(.isParked, false)
            try put(.due, due)
            try put(.wasParked, wasParked ? true : nil)
        case .executing(let claim):
            try put(.isParked, false)
            try put(.claim, claim)
        case .parked:
            try put(.isParked, true)
            try put(.wasParked, true)
        }
        let gates = self.gates
        let waits = self.waits
        let costs = self.costs
        try put(.gates, gates.all)
        try put(.admitted, gates.admitted)
        try put(.history, gates.history)
        try put(.place, gates.absence)
        try put(.hasNewGates, gates.hasChanged)
        try put(.formerGate, gates.former)
        try put(.waits, waits.byKey)
        try put(.sleepEnd, waits.sleepEnd)
        try put(.waitStarts, waits.starts)
        try list(.canceledWaits, waits.canceled)
        try list(.receivers, waits.receivers)
        try put(.budget, costs.budget)
        try put(.spent, costs.spent)
        try put(.usage, costs.usage)
        try put(.unreported, costs.unreported)
        try put(.isUnpriced, costs.isUnpriced)
        try put(.clock, self.clock)
        try put(.delayEnd, self.delayEnd)
        try put(.timeout, self.timeout?.limit)
        try put(.timeoutDue, self.timeout?.due)
        try put(.timeoutLeft, self.timeout?.left)
        if let stall = self.stall {
            try put(.stall, stall.reason)
            try put(.stallStep, stall.step)
            try put(.stallTried, stall.since)
            try put(.trial, stall.trial)
            try list(.tried, stall.tried)
            try put(.stallReport, stall.report)
        }
        try put(.stop, self.stop)
        try put(.undoing, self.undoing)
        try put(.closing, self.closing)
        try put(.joined, self.joined)
        try put(.questions, self.questions)
        try put(.unreceived, self.unreceived)
        try put(.watchers, self.watchers)
        try put(.dispatch, self.dispatch)
        try put(.failures, self.failures)
        try flag(.isScheduled, self.isScheduled)
        try flag(.needsWorker, self.needsWorker)
        try flag(.waitsForVersion, self.waitsForVersion)
        try flag(.hasUndo, self.hasUndo)
        try put(.providers, self.providers)
        try list(.throttled, waits.throttled)
        try put(.wasPaused, waits.wasPaused)
        try list(.unsettled, self.unsettled.keys)
    }

    package static func countDecoded(_ count: Int) {
        Counter(label: "meshnode_run_records_decoded_total").increment(by: count)
    }
}
