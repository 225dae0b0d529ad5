internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshRuns

/// The completed steps that a retry would execute again. The keys of a child's steps follow its own key and a slash.
package struct RetryPreview: Codable, Sendable {
    private static let keysMax = 1_000
    private static let childrenMax = 200

    /// These execute again if the code reaches them.
    package private(set) var repeats: [String] = []
    /// These execute again only if the code now gives them another name or other arguments.
    package private(set) var repeatsIfChanged: [String] = []
    /// The steps that the new run does not keep, and whose network writes stay in effect. Nil if there are none.
    package private(set) var stayingWrites: [String]?
    /// False if there are too many steps, or if a child has expired, has continued or may not be read.
    package private(set) var isComplete = true
    private var childrenRead = 0

    init(of run: RunHistory, _ plan: RetryPlan, in service: AgentService) async throws {
        try await self.add(run, plan, below: "", in: service)
    }

    init() {}

    /// Adds the keys of another run that are not listed yet. Nil stands for a run that was not read.
    mutating func merge(_ other: RetryPreview?) {
        guard let other, self.repeats.count + self.repeatsIfChanged.count < Self.keysMax else {
            self.isComplete = false
            return
        }
        self.repeats = Set(self.repeats + other.repeats).sorted()
        self.repeatsIfChanged = Set(self.repeatsIfChanged + other.repeatsIfChanged).subtracting(self.repeats).sorted()
        if let keys = other.stayingWrites { self.stayingWrites = Set(keys + (self.stayingWrites ?? [])).sorted() }
        self.isComplete = self.isComplete && other.isComplete
    }

    /// How the steps of a child that starts from its beginning repeat.
    private enum Restart { case all, exceptOnce, ifChanged }

    private mutating func add(_ run: RunHistory, _ plan: RetryPlan, below prefix: String, in service: AgentService)
        async throws
    {
        var resumed = plan.children + plan.kept.filter { $0.start.copy == .resumed && $0.end == nil }
        resumed += plan.unkept.filter { plan.conditionalChildren.contains($0.start.key) }
        let resumedKeys = Set(resumed.map(\.start.key))
        for step in plan.unkept + [plan.repeatedRow].compactMap(\.self) where !resumedKeys.contains(step.start.key) {
            let isAnew = plan.isFork || plan.isUndone(step) || step.index == plan.repeatedRow?.index
            try await self.add(step, isAnew ? .all : .exceptOnce, below: prefix, in: service)
        }
        for step in plan.forgottenWriters { self.noteWrites(at: prefix + step.start.key) }
        // The steps before a stall have already matched the new code.
        let matched = run.record.open?.stall?.step.flatMap { run.steps[$0]?.index } ?? 0
        for step in plan.kept where step.start.copy == .optional || step.start.copy == .loose && step.index >= matched {
            try await self.add(step, .ifChanged, below: prefix, in: service)
        }
        for step in resumed {
            guard let id = step.calledRun,
                let child = try await self.read(id, isLatest: true, in: service), child.status != .completed
            else { continue }
            let inner = try service.retryPlan(child, from: nil, acceptsChanges: plan.acceptsChanges)
            try await self.add(child, inner, below: prefix + step.start.key + "/", in: service)
        }
    }

    private mutating func add(
        _ step: RunHistory.Step, _ restart: Restart, below prefix: String, in service: AgentService
    ) async throws {
        let key = prefix + step.start.key
        if step.hasWritten, restart != .ifChanged { self.noteWrites(at: key) }
        let restart = restart == .exceptOnce && step.start.once == true ? .ifChanged : restart
        if step.isDiscardable {
            if self.repeats.count + self.repeatsIfChanged.count >= Self.keysMax {
                self.isComplete = false
            } else if restart == .ifChanged {
                self.repeatsIfChanged.append(key)
            } else {
                self.repeats.append(key)
            }
        }
        guard let id = step.calledRun, let child = try await self.read(id, isLatest: false, in: service)
        else { return }
        let plan = RetryPlan(restarting: child)
        for inner in plan.unkept {
            let isFreed = restart == .exceptOnce && plan.isUndone(inner)
            try await self.add(inner, isFreed ? .all : restart, below: key + "/", in: service)
        }
    }

    private mutating func noteWrites(at key: String) {
        let keys = self.stayingWrites ?? []
        if keys.count < Self.keysMax, !keys.contains(key) { self.stayingWrites = keys + [key] }
    }

    private mutating func read(_ id: String, isLatest: Bool, in service: AgentService) async throws -> RunHistory? {
        var child: RunHistory?
        self.childrenRead += 1
        if self.childrenRead <= Self.childrenMax {
            let id = isLatest ? try await service.latest(of: id) : id
            if try await service.record(of: id) != nil { child = try await service.actors.history(of: id) }
        }
        if child == nil || child?.record.lineage?.next != nil { self.isComplete = false }
        return child
    }

    private enum CodingKeys: String, CodingKey {
        case repeats
        case repeatsIfChanged = "repeats_if_changed"
        case stayingWrites = "staying_writes"
        case isComplete = "complete"
    }
}
