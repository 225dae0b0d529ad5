internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

// How a person's settlements find their steps, also in children.
extension Retries {
    /// The most open descendants that are searched for a stall.
    private static let descendantsMax = 1_000

    /// The request with a row for each of its settlements.
    func binding(_ request: RetryRequest, to run: RunHistory) async throws -> RetryRequest {
        guard !request.settlements.isEmpty || request.matchesByInput else { return request }
        guard request.from == nil else {
            throw MeshError(
                .invalidArgument, "a fork executes its steps as if they had never run, so it takes no settlement",
                hint: "leave out 'from', or leave out 'settle' and 'match_by_input'")
        }
        try self.checkMaySettle(run)
        var (request, rows, children) = (request, [EarlierStep](), [String: RunHistory]())
        var (owners, settled) = ([String: RunToSettle](), Set<[String]>())
        var decided: [String: [RunHistory.Step]] = [:]
        for (key, settlement) in request.settlements.sorted(by: { $0.key < $1.key }) {
            var (owner, rest, path) = (run, key, [String]())
            while owner.steps[rest] == nil, owner.record.stall?.doubt(named: rest) == nil,
                let outer = StepKey.outerKeys(of: rest).last(where: { owner.steps[$0]?.calledRun != nil }),
                let step = owner.steps[outer], let id = step.calledRun
            {
                if children[id] == nil { children[id] = try await self.endedChild(id, of: owner.id) }
                guard let child = children[id], child.status != .completed else {
                    throw MeshError(
                        .conflict, "the child of step \(outer) has completed or expired, so \(key) cannot be settled",
                        hint: "'meshnode runs retry \(run.id) --dry-run' lists the steps to settle")
                }
                try self.checkMaySettle(child)
                (owner, rest, path) = (child, String(rest.dropFirst(outer.count + 1)), path + [step.start.effect])
            }
            let indexed = owners[owner.id] ?? RunToSettle(owner)
            owners[owner.id] = indexed
            var row = try settlement.row(for: rest, in: indexed)
            decided[owner.id, default: []] += indexed.steps(decidedBy: row)
            row.path = path.isEmpty ? nil : path
            guard settled.insert(path + [row.slot]).inserted else {
                throw MeshError(.invalidArgument, "step \(key) is settled twice", hint: "name each step once")
            }
            rows.append(row)
        }
        for (id, owner) in owners { try await self.checkAnswers(decided[id] ?? [], owner.run, .settlement) }
        request.settled.rows = rows
        return request
    }

    /// A caller who may not read a step's values must not choose them either.
    private func checkMaySettle(_ run: RunHistory) throws(AccessError) {
        guard StepAudience(self.service, reading: run.record) != .operators else { return }
        throw AccessError(
            .forbidden, "\(self.caller.credential) may not settle the steps of \(run.agent)",
            hint: "ask an admin of the agent")
    }

    /// The stalled descendants of a run that waits for them, each with the start of its steps' keys.
    func stalledChildren(of id: String) async throws -> [(prefix: String, run: RunHistory)] {
        guard let open = try await self.service.record(of: id)?.open, open.stall == nil || !open.waits.byKey.isEmpty
        else {
            return []
        }
        var (wanted, found) = ([(prefix: "", waits: open.waits.byKey)][...], [(prefix: String, run: RunHistory)]())
        var count = 0
        while let (prefix, waits) = wanted.popFirst() {
            for (key, wait) in waits.sorted(by: { $0.key < $1.key }) where count < Self.descendantsMax {
                guard let first = wait.child, case let child = try await self.service.latest(of: first),
                    let open = try await self.service.record(of: child)?.open
                else { continue }
                count += 1
                let below = prefix + key + "/"
                if open.stall == nil || open.waits.byKey.values.contains(where: { $0.child != nil }) {
                    wanted.append((below, open.waits.byKey))
                } else if let run = try await self.actors.history(of: child) {
                    found.append((below, run))
                }
            }
        }
        return found
    }

    /// Retries the stalled descendants that the request is about. The run itself goes on. Nil if it has none.
    func settleStalledChildren(of id: String, _ request: RetryRequest) async throws -> Retry? {
        guard request.from == nil, case let stalled = try await self.stalledChildren(of: id), !stalled.isEmpty else {
            return nil
        }
        var parts: [(id: String, prefix: String, request: RetryRequest)] = []
        for (prefix, child) in stalled {
            var part = request
            let own = request.settlements.filter { $0.key.hasPrefix(prefix) }
            part.settlements = Dictionary(uniqueKeysWithValues: own.map { (String($0.dropFirst(prefix.count)), $1) })
            let applies = child.record.stall?.doubts == nil ? request.acceptsChanges : request.matchesByInput
            guard applies || !own.isEmpty else { continue }
            _ = try await self.binding(part, to: child)
            parts.append((child.id, prefix, part))
        }
        let unknown = request.settlements.keys.sorted().first { key in !stalled.contains { key.hasPrefix($0.prefix) } }
        guard unknown == nil, !parts.isEmpty else {
            throw MeshError(
                .conflict,
                "run \(id) waits for its stalled child \(stalled[0].run.id)"
                    + (unknown.map { ", and no such child has the step \($0.prefix(128))" } ?? ""),
                hint: "'meshnode runs retry \(id) --dry-run' lists the steps to settle; or retry that child")
        }
        var discards: [String] = []
        for (child, prefix, part) in parts {
            discards += try await self.retry(child, part).discards.map { prefix + $0 }
        }
        return Retry(id: id, discards: discards)
    }

    /// Writes the settlements to the audit log if the retry begins. The log cannot be erased, so it gets no result.
    func auditing(_ request: RetryRequest, of run: RunHistory, as retry: String, _ begin: () async throws -> Bool)
        async throws -> Bool
    {
        func entry(_ step: String?, _ decision: String) -> AuditEntry {
            // A step's name may have an end user's words.
            let key = run.record.tags?.user == nil ? step : step.map { digest($0) }
            var entry = AuditEntry(
                .stepSettled, run.id,
                details: [
                    "agent": .string(run.agent), "retry": .string(retry), "step": key.map(JSONValue.string),
                    "decision": .string(decision),
                ])
            entry.namespace = run.record.tags?.namespace
            return entry.signed(by: self.caller, on: self.engine.mesh)
        }
        var entries = request.settlements.sorted { $0.key < $1.key }.map { key, settlement in
            if case .execute = settlement { entry(key, "execute") } else { entry(key, "result") }
        }
        if request.matchesByInput { entries.append(entry(nil, "match_by_input")) }
        let batches = stride(from: 0, to: entries.count, by: AuditActor.entriesMax).map {
            (id: "\(retry)-\($0)", entries: Array(entries.dropFirst($0).prefix(AuditActor.entriesMax)))
        }
        for (id, entries) in batches {
            _ = try await self.actors.call(AuditActor.path, AuditActor.Command.announce(id: id, entries), as: Bool.self)
        }
        let hasBegun = try await begin()
        // An announcement that is not settled enters the log as uncertain.
        for (id, entries) in batches {
            let command = AuditActor.Command.settle(id: id, hasBegun ? entries : [])
            _ = try? await self.actors.call(AuditActor.path, command, as: Bool.self)
        }
        return hasBegun
    }
}
