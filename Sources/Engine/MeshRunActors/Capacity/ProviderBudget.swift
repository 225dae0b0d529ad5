internal import MeshAPI
package import MeshJournal
package import MeshRuns

/// Decides when the calls to one endpoint, key and model may send their requests. Times are in milliseconds.
package struct ProviderBudget: Codable, Sendable {
    package struct Call: Codable, Sendable {
        package var id: String
        package var node: String
        /// Within a priority, the lanes take turns.
        package var lane: String
        package var priority = 0
        /// Zero for a call that only `limits` delay.
        package var wait: Double
        package var limits: ProviderRequest.Limits?
        package var tokens = 0
        package var outputTokens: Int?

        package init(
            id: String, node: String, lane: String, priority: Int = 0, wait: Double,
            limits: ProviderRequest.Limits? = nil, tokens: Int = 0, outputTokens: Int? = nil
        ) {
            self.id = id
            self.node = node
            self.lane = lane
            self.priority = priority
            self.wait = wait
            self.limits = limits
            self.tokens = tokens
            self.outputTokens = outputTokens
        }
    }

    package struct Permit: Codable, Sendable {
        package var at: Double
        var tokens = 0.0
    }

    package enum Admission: Codable, Sendable {
        case send(Permit, after: Double)
        /// `expected` is nil while the call waits for a slot.
        case ask(after: Double, expected: Double?, reason: String)
        case giveUp(ProviderTrouble)
    }

    /// What a node has sent without permits.
    package struct Traffic: Codable, Sendable {
        package var count = 0
        package var since: Double
        package var servedSent = 0.0

        package init(since: Double = 0) { self.since = since }
    }

    package struct Report: Codable, Sendable {
        package enum Outcome: Codable, Sendable {
            case served(tokens: Int?, pause: Double?)
            case failed(ProviderTrouble)
            case ended
        }

        package var call: Call
        package var history: Outage.History
        package var sent: Double
        package var permit: Permit?
        package var outcome: Outcome

        package init(call: Call, history: Outage.History, sent: Double, permit: Permit? = nil, outcome: Outcome) {
            self.call = call
            self.history = history
            self.sent = sent
            self.permit = permit
            self.outcome = outcome
        }
    }

    private struct Place: Codable, Sendable {
        var call: Call
        var round: Int
        /// When the call will ask again.
        var due: Double
    }

    /// A permit is given so long before its time, so that the way to this actor costs no capacity.
    private static let horizon = 300.0
    private static let lineMax = 256
    /// A call that is late in asking again still counts for those behind it, and later loses its place.
    private static let lateness = (counted: 500.0, kept: 10_000.0)
    /// For how long all calls need permits after one has waited for the provider, and after a failure or a pause.
    private static let permitTime = (afterWait: 60_000.0, afterTrouble: 30_000.0)
    /// A call asks again so long before its expected time, which is within the horizon, or else after the pause.
    private static let askAhead = ProviderBudget.horizon * 0.8
    private static let askPauseMax = 2_000.0

    private var line: [Place] = []
    private var round = 0
    private var pace: Pace?
    private var outage = Outage()
    private var meters: [String: LimitMeter] = [:]
    /// From then on, calls without limits need no permit.
    private var freeFrom = 0.0

    /// The latest failure, which may have passed.
    private(set) var lastTrouble: ProviderTrouble?

    /// Nil unless the provider is down.
    var outageReason: String? { self.outage.isDown ? self.outage.trouble?.reason : nil }

    /// The success that ends a trouble must be reported.
    func isFree(at now: Double) -> Bool { now >= self.freeFrom && self.outage.trouble == nil }

    /// Nil unless the call has waited as long as it may.
    func refusal(of call: Call, _ history: Outage.History, at now: Double) -> Admission? {
        self.outage.hasLasted(call.wait, since: history.since, at: now)
            ? self.outage.trouble.map(Admission.giveUp) : nil
    }

    /// The call keeps its place in the line if it can expect a permit `within` this time.
    mutating func admit(_ call: Call, _ history: Outage.History, within limit: Double, at now: Double) -> Admission {
        self.expire(at: now)
        let index = self.line.firstIndex { $0.call.id == call.id } ?? self.insert(call, quiet: history.quiet, at: now)
        var place = self.line.remove(at: index)
        if let refusal = self.refusal(of: call, history, at: now) { return refusal }
        var future = self
        for other in self.line[..<index] where other.due + Self.lateness.counted > now {
            guard let own = future.earliestByLimits(other.call, at: now) else { continue }
            // One namespace's limits must not hold up the others.
            let shared = future.earliestByProvider(other.call, at: now)
            _ = future.send(other.call, at: max(own, shared), isPaced: own <= shared)
        }
        let own = future.earliestByLimits(call, at: now)
        let shared = future.earliestByProvider(call, at: now)
        if shared > now { self.freeFrom = max(self.freeFrom, now + Self.permitTime.afterWait) }
        let expected = own.map { max($0, shared) - now }
        if let expected, expected <= Self.horizon {
            self.round = max(self.round, place.round)
            let time = max(self.earliestByLimits(call, at: now) ?? now, self.earliestByProvider(call, at: now))
            return .send(self.send(call, at: time, isPaced: true), after: time - now)
        }
        let pause = min(Self.askPauseMax, (expected ?? .infinity) - Self.askAhead)
        place.due = now + min(pause, limit)
        if expected ?? 0 < limit, index < Self.lineMax {
            self.line = self.line[..<index] + [place] + self.line[index...].prefix(Self.lineMax - index)
        }
        let reason = own ?? .infinity > shared ? "its configured limits" : self.outageReason ?? "its rate limit"
        return .ask(after: pause, expected: expected, reason: reason)
    }

    /// Returns the call's new history, or nil if its request is at fault.
    mutating func report(_ report: Report, _ traffic: Traffic?, at now: Double) -> Outage.History? {
        self.expire(at: now)
        let call = report.call
        let permit = report.permit
        var history = Optional(report.history)
        var used = Int?.none
        var refusal: (pause: Double?, wasServed: Bool)?
        self.outage.servedSent = max(self.outage.servedSent, traffic?.servedSent ?? 0)
        switch report.outcome {
        case .ended: break
        case .served(let tokens, let pause):
            self.outage.succeed(report.history, sent: report.sent)
            used = tokens
            refusal = pause.map { ($0, true) }
        case .failed(let trouble):
            self.lastTrouble = trouble
            history = self.outage.fail(call.id, report.history, trouble, sent: report.sent, at: now)
            used = 0
            self.freeFrom = max(self.freeFrom, now + Self.permitTime.afterTrouble)
            if trouble.kind == .limited, report.history.refusals < 2 || history?.refusals == report.history.refusals {
                refusal = (trouble.pause, false)
            }
        }
        if let refusal {
            var pace = self.pace ?? Pace(at: now)
            pace.refuse(
                sent: permit?.at ?? report.sent, isPaced: permit != nil && call.wait > 0, wasServed: refusal.wasServed,
                pause: refusal.pause, at: now)
            self.pace = pace
            self.freeFrom = max(self.freeFrom, pace.next + Self.permitTime.afterTrouble)
        }
        self.add(traffic)
        guard let namespace = call.limits?.namespace, let permit else { return history }
        self.meters[namespace]?.slots[call.id] = nil
        if let used { self.meters[namespace]?.correct(permit.tokens, to: used, of: call) }
        return history
    }

    mutating func add(_ traffic: Traffic?) {
        if let traffic, traffic.count > 0 { self.pace?.add(traffic.count, since: traffic.since) }
    }

    mutating func renew(_ call: Call, at now: Double) {
        self.meters[call.limits?.namespace ?? ""]?.slots[call.id]? = now + LimitMeter.lease
    }

    /// The call that should ask at once, since `call` has left its slot.
    mutating func successor(of call: Call, at now: Double) -> Call? {
        guard call.limits?.concurrency != nil,
            let index = self.line.firstIndex(where: {
                $0.call.limits?.namespace == call.limits?.namespace && $0.due > now
            })
        else { return nil }
        self.line[index].due = now
        return self.line[index].call
    }

    private mutating func expire(at now: Double) {
        if now >= self.freeFrom {
            self.pace = nil
            self.lastTrouble = nil
            self.outage.rest()
        }
        self.line.removeAll { $0.due + Self.lateness.kept < now }
        for (namespace, meter) in self.meters { self.meters[namespace]?.slots = meter.slots.filter { $0.value > now } }
    }

    private mutating func insert(_ call: Call, quiet: Double?, at now: Double) -> Int {
        var round = max(self.round, self.line.last { $0.call.lane == call.lane }?.round ?? 0) + 1
        if let quiet, let next = self.pace?.next {
            self.pace?.next = max(next, now + quiet)
            round = 0
        }
        let index = self.line.firstIndex { (-$0.call.priority, $0.round) > (-call.priority, round) } ?? self.line.count
        self.line.insert(Place(call: call, round: round, due: 0), at: index)
        return index
    }

    private func earliestByLimits(_ call: Call, at now: Double) -> Double? {
        guard let meter = call.limits.flatMap({ self.meters[$0.namespace] }) else { return now }
        return meter.earliest(for: call).map { max($0, now) }
    }

    private func earliestByProvider(_ call: Call, at now: Double) -> Double {
        call.wait > 0 ? max(now, self.pace?.next ?? 0, self.outage.next) : now
    }

    private mutating func send(_ call: Call, at time: Double, isPaced: Bool) -> Permit {
        if isPaced, call.wait > 0 {
            if self.outage.isDown { self.outage.send(at: time) } else { self.pace?.send(at: time) }
        }
        guard let namespace = call.limits?.namespace else { return Permit(at: time) }
        return Permit(at: time, tokens: self.meters[namespace, default: LimitMeter()].send(call, at: time))
    }
}

extension ProviderTrouble {
    package var reason: String { self.kind == .limited ? "its rate limit" : "an outage (\(self.cause))" }

    package static func audience(of record: RunRecord) -> String {
        digest(record.agent, record.owner ?? "", record.tags?.user ?? "")
    }

    package func words(for record: RunRecord) -> String? {
        self.audience == Self.audience(of: record) ? self.words : nil
    }
}
