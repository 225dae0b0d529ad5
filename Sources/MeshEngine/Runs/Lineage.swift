internal import MeshAPI
internal import MeshCore

/// A run's place among the runs that continue or retry one another. A stored format, like `JournalEntry`.
///
/// They all lie in one partition. The first is kept while any of them is open, and knows the latest, so its id stays
/// good for signals and cancels.
struct Lineage: Codable, Sendable {
    /// How often a caller follows a successor before it gives up.
    static let hopsMax = 1_000

    /// The first run, unless it is this one.
    var origin: String?
    var continuedFrom: String?
    var forkedFrom: String?
    /// The run that has taken over.
    var next: String?
    /// Only in the first run: the latest, and whether that is open.
    var latest: String?
    var isOpen: Bool?
    /// What the idempotency keys of steps are made of, if they are those of an earlier run.
    var identity: String?
    /// A digest for each time that a step was undone. Executing it again must have an effect, so it gets another key.
    var undone: [String]?

    private enum CodingKeys: String, CodingKey {
        case origin, continuedFrom, forkedFrom, next, latest, isOpen, identity, undone
    }

    var successor: String? { self.latest ?? self.next }

    /// The same for a step and for its undo.
    static func mark(_ key: String) -> String {
        String(digest(String(key.trimmingPrefix(WorkerFrame.undoPrefix))).prefix(10))
    }

    static func tooFast(_ id: String) -> MeshError {
        MeshError(.unavailable, "run \(id) continues as new runs faster than they can be followed", hint: "try again")
    }
}

extension RunRecord {
    /// Differs between two runs that had the same id, one after the other.
    func identity(of run: String) -> String { self.lineage?.identity ?? "\(run) \(self.created)" }

    /// The same in every execution of the step, also in a retry of the run.
    func idempotencyKey(of step: StepStart, in run: String) -> String {
        let key = step.of ?? step.key
        let count = self.lineage?.undone.map { [mark = Lineage.mark(key)] in $0.count { $0 == mark } } ?? 0
        return digest(self.identity(of: run) + (count == 0 ? "" : " \(count)"), key)
    }
}

extension RunMachine {
    /// Just before the run finishes.
    mutating func continueAsNew(_ request: RunRequest) {
        guard let open = self.record.open else { return }
        let run = self.turn.runID
        let next = self.engine.mesh.placement.id(like: self.record.child(at: "", of: run), beside: self.turn.path)
        var request = request
        request.lineage = Lineage(origin: self.record.lineage?.origin ?? run, continuedFrom: run)
        (request.parent, request.watchers, request.keyMarker) = (
            self.record.parent, open.watchers, self.record.keyMarker
        )
        (request.budget, request.spent, request.usage) = (open.costs.budget, open.costs.spent, open.costs.usage)
        if request.parent != nil, let due = open.timeout?.due { request.timeout = due - min(due, self.turn.now) }
        self.setNext(next)
        let signals = self.takeSignals()
        self.turn.tell(SystemPath.run(next), RunActor.Command.start(request), entries: signals)
    }

    mutating func setNext(_ run: String) {
        var lineage = self.record.lineage ?? Lineage()
        (lineage.next, lineage.isOpen) = (run, lineage.origin == nil ? true : nil)
        self.record.lineage = lineage
    }

    mutating func tellOrigin(isOpen: Bool) {
        guard let origin = self.record.lineage?.origin else { return }
        self.turn.tell(SystemPath.run(origin), RunActor.Command.succeeded(by: self.turn.runID, isOpen: isOpen))
    }

    mutating func succeeded(by run: String, isOpen: Bool) {
        // An idempotency key may have created another run with this id.
        guard self.record.lineage?.next != nil else { return }
        self.record.lineage?.latest = run
        self.record.lineage?.isOpen = isOpen ? true : nil
        guard !isOpen else { return self.turn.cancelTimer("expiry") }
        self.turn.setTimer("expiry", after: self.record.retention, RunActor.Command.expired)
    }
}

extension AgentService {
    /// The run that has taken over from this one, after all continuations and retries; the id itself if none has.
    public func latest(of id: String) async throws -> String {
        guard var lineage = try await self.actors.record(of: id)?.lineage, lineage.next != nil else { return id }
        if let origin = lineage.origin, let latest = try await self.actors.record(of: origin)?.lineage?.latest,
            latest != id
        {
            lineage.latest = latest
        }
        var id = id
        for _ in 0..<Lineage.hopsMax {
            guard let successor = lineage.successor else { return id }
            id = successor
            lineage = try await self.actors.record(of: id)?.lineage ?? Lineage()
        }
        throw Lineage.tooFast(id)
    }
}
