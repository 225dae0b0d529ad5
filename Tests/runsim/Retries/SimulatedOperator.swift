import MeshAPI
import MeshRuns

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices

/// Retries a billing run until it completes, and settles its steps from the bank's books.
final class SimulatedOperator: @unchecked Sendable {
    private typealias Work = Billing.Work

    private static let roundsMax = 60
    /// In microseconds.
    private static let waitMax: Int64 = 200_000_000
    private static let root = Work(action: .audit, order: 0)

    private var changes = Scheduler.shared.pick([0, 0, 0, 1, 2])
    private let deletesChildren = Scheduler.shared.chance(25)
    private var expired: Set<Work> = []
    private var hasBeenAsked = false
    private let admin: SimulatedAdmin
    private let scenario: BillingScenario
    private let world: World
    private let scheduler = Scheduler.shared

    init(in scenario: BillingScenario) {
        (self.scenario, self.world, self.admin) = (scenario, scenario.world, SimulatedAdmin(in: scenario.world))
    }

    func bill() async {
        let start = RunStart(agent: "billing", input: .integer(0), session: nil, idempotencyKey: "billing")
        var first: String?
        while first == nil, await self.admin.pause() { first = await self.admin.request { try await $0.start(start) } }
        guard let first else { return }
        for _ in 0..<Self.roundsMax {
            guard await self.waitForRest(of: first) else {
                return self.scenario.require(false, .wayOn, "run \(self.latest(first)) neither ends nor stalls")
            }
            let run = self.latest(first)
            guard self.record(run)?.status != .completed else {
                let wanted = self.scenario.program.effects(of: Work(action: .batch, order: 0))
                let lost = wanted.filter { !self.scenario.books.contains($0) }
                return self.scenario.require(lost.isEmpty, .noLosses, "run \(run) has completed without \(lost)")
            }
            await self.retry(run)
        }
        self.scenario.require(
            false, .wayOn, "\(Self.roundsMax) retries have not completed the run. \(self.admin.refusal)")
    }

    private func retry(_ run: String) async {
        if self.record(run)?.open == nil { await self.changeCircumstances() }
        guard let preview = await self.admin.request({ try await $0.retries.preview(run) }) else { return }
        let stalls = self.stalls(of: run) ?? []
        let (doubts, unsettled) = (stalls.flatMap { $0.unsettled ?? [] }, preview.unsettled.map(\.step))
        self.noteQuestions(unsettled, doubts: doubts, in: run)
        var request = RetryRequest(acceptsChanges: self.scenario.program.version > 0 && self.scheduler.chance(70))
        if stalls.contains(where: { $0.unsettled == nil }), self.scheduler.chance(70) { request.acceptsChanges = true }
        request.matchesByInput = !doubts.isEmpty && self.scheduler.chance(25)
        // Whoever finds the same failure again looks at the failures that a retry only replays.
        let replayed = self.scenario.round < 3 ? [] : preview.replayedFailures.map(\.step)
        let interrupted = self.scheduler.chance(50) ? preview.interrupted : []
        for key in request.matchesByInput || self.world.flaw == .nobodySettles ? [] : unsettled + interrupted + replayed
        {
            guard let work = self.meaning(of: key, in: Self.root) else { continue }
            let hasHappened = work.effect.map(self.scenario.books.contains) == true
            if replayed.contains(key), hasHappened, self.scenario.program.fallsBack, self.scenario.round < 6 {
                continue
            }
            request.settlements[key] = self.settlement(of: work, isDoubt: unsettled.contains(key))
            self.scenario.count(.settlements)
        }
        self.world.note(
            "> retries \(run): \(request.settlements), accepts \(request.acceptsChanges), by input \(request.matchesByInput)"
        )
        self.scenario.round += 1
        if request.acceptsChanges { self.scenario.hasAcceptedChanges = true }
        let retry = await self.admin.request { [request] in try await $0.retries.retry(run, request).id }
        self.scenario.count(retry == nil ? .refusals : .retries)
    }

    private func noteQuestions(_ unsettled: [String], doubts: [String], in run: String) {
        for _ in doubts { self.scenario.count(.doubts) }
        guard !unsettled.isEmpty else { return }
        if !exchange(&self.hasBeenAsked, with: true) { self.scenario.count(.asking) }
        guard self.scenario.program.isOrdinary, self.expired.isEmpty else { return }
        // Steps that hide their inputs cannot be recognized once the paths part. They do if a fallback has failed too, or if
        // a crash has lost a task's first step, so that the task seems to have begun after a failure.
        let program = self.scenario.program
        if program.loop == .gathers, program.inputs == .hidden, self.scenario.hasResumed || program.fallsBack { return }
        self.scenario.require(doubts.isEmpty && self.scenario.mayBeUnknown, .noQuestions, "\(unsettled) in \(run)")
    }

    private func settlement(of work: Work, isDoubt: Bool) -> Settlement {
        let effects = self.scenario.program.effects(of: work)
        let done = effects.filter(self.scenario.books.contains)
        if self.world.flaw == .resultWithoutEffect { return .result(.string(work.result)) }
        guard !done.isEmpty, !work.isChild || isDoubt else { return .execute }
        guard done == effects || self.expired.contains(work) else { return .execute }
        // The person does by hand what an expired child has left undone.
        self.scenario.books.formUnion(effects)
        return .result(.string(work.result))
    }

    private func meaning(of key: String, in call: Work) -> Work? {
        let steps = self.scenario.meanings[call]?.steps ?? [:]
        guard steps[key] == nil, let child = steps.first(where: { key.hasPrefix($0.key + "/") }) else {
            return steps[key]
        }
        return self.meaning(of: String(key.dropFirst(child.key.count + 1)), in: child.value)
    }

    private func changeCircumstances() async {
        for (call, latest) in self.scenario.meanings
        where call.isChild && self.deletesChildren && self.scenario.round < 5 {
            guard self.record(latest.run) != nil, self.scheduler.chance(40) else { continue }
            // A late copy of its `start` would create it again. No real child expires so soon.
            if self.world.doublesMessages { break }
            self.world.note("> deletes the child \(call.result), \(latest.run)")
            self.expired.insert(call)
            self.scenario.count(.expiries)
            _ = await self.admin.request { [run = latest.run] in try await $0.delete(run) }
        }
        guard self.changes > 0, self.scheduler.chance(60) else { return }
        self.changes -= 1
        self.scenario.program.change()
        self.scenario.count(.changes)
        self.world.note("> changes the code: \(self.scenario.program)")
        for worker in self.world.workers { worker.kill() }
        _ = await self.admin.pause(1_000)
    }

    // MARK: Runs

    private func record(_ run: String) -> RunRecord? { self.world.checks.record(of: run) }
    private func latest(_ run: String) -> String { self.record(run)?.lineage?.next.map(self.latest) ?? run }

    /// Those of the run and its children. Nil while one of them can go on.
    private func stalls(of run: String) -> [RunStall]? {
        guard let record = self.record(run), let open = record.open else { return [] }
        let children = open.waits.byKey.values.compactMap(\.child).map { self.stalls(of: self.latest($0)) ?? [] }
        guard open.claim == nil, !children.contains(where: \.isEmpty) else { return nil }
        return children.isEmpty ? record.stall.map { [$0] } : Array(children.joined())
    }

    /// The books are final only when no worker executes anything.
    private func waitForRest(of first: String) async -> Bool {
        let end = self.scheduler.now + Self.waitMax
        while await self.admin.pause(), self.scheduler.now < end {
            guard self.world.partitions.isQuiet, !self.world.workers.contains(where: \.isBusy) else { continue }
            if self.stalls(of: self.latest(first)) != nil { return true }
        }
        return false
    }
}
