import MeshAPI
import MeshCore
import MeshPlacement
import MeshRuns

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices

/// A program whose steps send requests to a bank and then may fail, and a person who retries or cancels the failed run.
final class PaymentScenario: Scenario, @unchecked Sendable {
    /// These are counted, to show what the seeds have reached.
    private enum Event: String, CaseIterable {
        case requests, retries, refunds
        case keptAnswers = "kept answers"
        case cancels = "cancels of failed runs"
        case refusals = "retries refused before the gate"
    }

    static let failure = AgentError("flaky", "the try has failed", hint: "", details: nil)
    private static let timedOut = AgentError("timed_out", "no answer came", hint: "", details: ["outcome": "unknown"])
    private static let roundsMax = 60
    /// In microseconds.
    private static let waitMax: Int64 = 200_000_000

    let orders = Scheduler.shared.draw(2...4)
    /// The steps whose success the function has seen.
    var paid: Set<String> = []
    unowned let world: World
    private var refunded: Set<String> = []
    /// The requests that have taken effect, and whether the bank has accepted the request under each key.
    private var books: Set<String> = []
    private var accepted: [String: Bool] = [:]
    /// How many further refusals and failures there may be.
    private var troubles = Scheduler.shared.draw(2...8)
    private let refundsTimeOut = Scheduler.shared.chance(30)
    private var counts: [Event: Int] = [:]
    private var hasEnded = false
    private let admin: SimulatedAdmin
    private let scheduler = Scheduler.shared

    init(in world: World) { (self.world, self.admin) = (world, SimulatedAdmin(in: world)) }

    let contracts: [JSONValue] = [["name": "payments", "source": "s"]]
    var definitions: [String: ActorDefinition] { .init(agents: [], contracts: self.contracts) }
    var catalog: AgentCatalog { AgentCatalog([WorkerRegistry.kind: { try WorkerRegistry.agent(from: $0) }]) }
    var totals: [(name: String, count: Int)] { Event.allCases.map { ($0.rawValue, self.counts[$0] ?? 0) } }

    func begin() {
        Task {
            await self.operate()
            self.hasEnded = true
        }
    }

    func execution(_ id: Int, _ start: NodeFrame.Run, on link: WorkerLink, of worker: SimulatedWorker) -> any Execution
    {
        PaymentExecution(id, start, on: link, of: worker, in: self)
    }

    func observe(_ path: ActorPath, _ state: ActorState) {
        guard self.world.isUpgrading else { return }
        for field in [#""requests":"#, #""mayBeUndone":"#, #""failedRequests":"#] {
            let isStored = state.keys(prefix: "").contains { state[$0]?.contains(field.utf8) == true }
            self.world.checks.require(!isStored, .versionGate, "\(path) has \(field)")
        }
    }

    func judgeIfSettled() -> Bool { self.hasEnded }

    // MARK: The bank

    /// Returns false if it refuses the request.
    func answers(_ request: String, key: String, in run: String) -> Bool {
        self.world.note("sends \(request) with the key \(key) in \(run)")
        if let known = self.accepted[key] {
            if known { self.count(.keptAnswers) }
            return known
        }
        let isAccepted = !self.meetsTrouble(percent: 20)
        self.accepted[key] = isAccepted
        guard isAccepted else { return false }
        self.count(.requests)
        // Until the upgrade has ended, each try has keys of its own.
        self.require(self.books.insert(request).inserted || self.world.isUpgrading, .keptAnswers, request)
        return true
    }

    /// Whether a try fails after its requests were answered.
    func fails() -> Bool { self.meetsTrouble(percent: 50) }

    func refund(_ step: String) -> AgentError? {
        self.count(.refunds)
        self.refunded.insert(step)
        return self.refundsTimeOut ? Self.timedOut : nil
    }

    private func meetsTrouble(percent: Int) -> Bool {
        guard self.troubles > 0, self.scheduler.chance(percent) else { return false }
        self.troubles -= 1
        return true
    }

    // MARK: The person

    private func operate() async {
        let start = RunStart(agent: "payments", input: .null, session: nil, idempotencyKey: "payments")
        var started: String?
        while started == nil, await self.admin.pause() {
            started = await self.admin.request { try await $0.start(start) }
        }
        guard let first = started else { return }
        var cancels = false
        for _ in 0..<Self.roundsMax {
            guard let (run, record) = await self.waitForEnd(of: first) else { return }
            guard record.status == .failed else {
                if record.status == .canceled { return await self.judgeUndo(in: run) }
                let isWhole = self.books.count == 2 * self.orders && self.refunded.isEmpty
                return self.require(isWhole, .keptAnswers, "run \(run) has completed with \(self.books.sorted())")
            }
            // A request whose answer is lost may still arrive, so the person does not go back to retries.
            cancels = cancels || self.scheduler.chance(40)
            guard cancels else {
                if await self.admin.request({ try await $0.retries.retry(run).id }) != nil { self.count(.retries) }
                continue
            }
            let isIdle = self.world.flaw == .idleCancel
            let status = await self.admin.request {
                try await isIdle ? $0.cancelIfOpen(run).status : $0.cancel(run).status
            }
            guard let status else { continue }
            self.count(.cancels)
            // The run has nothing to undo, or a late retry has failed in its turn.
            if status == .failed, self.record(run)?.lineage?.next == nil { return await self.judgeUndo(in: run) }
        }
        self.require(false, .lateUndo, "the run neither completes nor is undone. \(self.admin.refusal)")
    }

    private func judgeUndo(in run: String) async {
        let left = self.paid.subtracting(self.refunded).sorted()
        self.require(left.isEmpty, .lateUndo, "the cancel of \(run) has left \(left)")
        guard self.world.isUpgrading, self.refundsTimeOut, !self.refunded.isEmpty else { return }
        let retry = await self.admin.request { try await $0.retries.retry(run).id }
        self.require(retry == nil, .versionGate, "run \(run) was retried although its undo is in doubt")
        if self.admin.refusal.contains("may have been undone") { self.count(.refusals) }
    }

    /// The latest successor of a run, once that has ended.
    private func waitForEnd(of first: String) async -> (run: String, record: RunRecord)? {
        let end = self.scheduler.now + Self.waitMax
        while await self.admin.pause(), self.scheduler.now < end {
            var run = first
            while let next = self.record(run)?.lineage?.next { run = next }
            if let record = self.record(run), record.open == nil { return (run, record) }
        }
        self.require(false, .everyRunEnds, "a successor of run \(first) does not end")
        return nil
    }

    private func record(_ run: String) -> RunRecord? { self.world.checks.record(of: run) }
    private func count(_ event: Event) { self.counts[event, default: 0] += 1 }

    private func require(_ holds: Bool, _ promise: Promise, _ detail: @autoclosure () -> String) {
        if !self.world.isOver { self.world.checks.require(holds, promise, detail()) }
    }
}
