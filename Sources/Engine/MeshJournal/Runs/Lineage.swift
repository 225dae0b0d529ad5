internal import MeshAPI
package import MeshCore
internal import MeshRuns

/// A run's place among the runs that continue or retry one another. A stored format, like `JournalEntry`.
///
/// They all lie in one partition. The first is kept while any of them is open, and knows the latest, so its id stays
/// good for signals and cancels.
package struct Lineage: Codable, Sendable {
    /// How often a caller follows a successor before it gives up.
    package static let hopsMax = 1_000
    /// An entry of `begun` that stands for all steps, if those of the earlier run are not known.
    package static let everyStep = "*"
    package static let earlierMax = 32

    /// The first run, unless it is this one.
    package var origin: String?
    package var continuedFrom: String?
    package var forkedFrom: String?
    /// The run that has taken over.
    package var next: String?
    /// Only in the first run: the latest, and whether that is open.
    package var latest: String?
    package var isOpen: Bool?
    /// What the idempotency keys of steps are made of. The start of the run carries it, so a start that is repeated after
    /// a restore gives the same keys.
    package var identity: String?
    /// A digest for each time that a step was undone. Executing it again must have an effect, so it gets another key.
    package var undone: [String]?
    /// Digests of steps that an earlier run has begun. Those that are marked `once` are not executed.
    package var begun: [String]?
    /// In words, the network writes of earlier runs that this run's model may not know.
    var earlierWrites: String?
    /// What a child starts with that replaces one of an earlier run, by the digest of its step.
    package var children: [String: Lineage]?
    /// For the children that it retries later.
    package var acceptsChanges: Bool?
    /// The runs that may have executed its copied steps, the first one first.
    package var earlier: [String]?
    /// It is a retry that recognizes steps by a `StepTable`. See `RunRecord.isRetryByPosition` for any other.
    package var hasTable: Bool?
    /// A person has said that a step with another input is another effect.
    package var matchesByInput: Bool?
    /// It retries a run that continues another.
    package var wasContinued: Bool?
    /// The latest of the runs that it continues which has steps to undo.
    package var undoable: String?
    /// The first rows of the table of a child that replaces an expired one.
    package var outline: ChildOutline?
    /// Where a retry's exchange stands in its session, if that is behind the exchanges that the retry sees.
    package var position: Int?
    /// It repeats a child that shared its parent's workspace. It may have no parent itself.
    package var hasLentWorkspace: Bool?

    /// The plan of a retry by position. Its parts are not interpreted, and a record that is rewritten keeps them.
    var steps: JSONValue?
    var moved: JSONValue?
    var failedChildren: [String: String]?
    var seed: String?

    package init(origin: String? = nil, continuedFrom: String? = nil, identity: String? = nil) {
        self.origin = origin
        self.continuedFrom = continuedFrom
        self.identity = identity
    }

    private enum CodingKeys: String, CodingKey {
        case origin, continuedFrom, forkedFrom, next, latest, isOpen, identity, undone, acceptsChanges
        case begun, children, earlier, steps, seed, hasLentWorkspace, position, earlierWrites, failedChildren, moved
        case hasTable, matchesByInput, wasContinued, outline, undoable
    }

    package var successor: String? { self.latest ?? self.next }

    /// Its journal and its table lack the steps of a run that has continued.
    package var followsContinuation: Bool { self.continuedFrom != nil || self.wasContinued == true }

    /// The same for a step and for its undo.
    package static func mark(_ key: String) -> String {
        String(digest(String(key.trimmingPrefix(WorkerFrame.undoPrefix))).prefix(10))
    }

    package static func mark(_ step: StepStart) -> String {
        let key = step.slot.map { $0 + step.key.dropFirst((step.of ?? step.key).count) } ?? step.key
        return String(digest(key, step.name ?? "").prefix(10))
    }

    package func hasBegun(_ step: StepStart) -> Bool {
        self.begun.map { $0.contains(Self.everyStep) || $0.contains(Self.mark(step)) } ?? false
    }

    package static func tooFast(_ id: String) -> MeshError {
        MeshError(.unavailable, "run \(id) continues as new runs faster than they can be followed", hint: "try again")
    }
}

extension RunRequest {
    /// Fixes the idempotency keys of the run's steps, unless the request has them already.
    package mutating func identify(as identity: String) {
        if self.lineage == nil { self.lineage = Lineage(identity: identity) }
    }
}

extension RunRecord {
    /// Differs between two runs that had the same id, one after the other.
    package func identity(of run: String) -> String { self.lineage?.identity ?? "\(run) \(self.created)" }

    /// A child's idempotency keys come from its parent's, so a retry of the parent has them without the child's record.
    package func lineage(ofChildAt step: StepStart, in run: String) -> Lineage {
        var child = self.lineage?.children?[Lineage.mark(step)] ?? Lineage()
        child.identity = child.identity ?? digest(self.idempotencyKey(of: step, in: run), step.digest ?? "")
        if self.lineage?.begun?.contains(Lineage.everyStep) == true { child.begun = [Lineage.everyStep] }
        return child
    }

    /// The same in every execution of the step, also in a retry of the run.
    package func idempotencyKey(of step: StepStart, in run: String) -> String {
        let key = step.effect
        let count = self.lineage?.undone.map { [mark = Lineage.mark(key)] in $0.count { $0 == mark } } ?? 0
        return digest(self.identity(of: run) + (count == 0 ? "" : " \(count)"), key)
    }
}
