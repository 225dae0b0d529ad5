internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import Synchronization

// What the dispatcher notices by looking: new leaderships, due retries, lost attempts and cycles of waits.
extension Dispatcher {
    /// A member that does not answer for so long loses its attempts.
    private static let silenceMax = Duration.seconds(10)
    private static let keysPerRead = 1_024
    private static let tokensPerRequest = 8_192
    /// The most gates that one search for cycles starts from.
    private static let cycleGatesMax = 16

    /// Until the task is cancelled.
    func run() async {
        let period = self.engine.settings.checkPeriod
        var checked = ContinuousClock.now
        self.updateGauges()
        while (try? await SharedTimer.sleep(atMost: period / 4)) != nil {
            let leaderships = self.engine.mesh.leaderships
            self.engine.leases.follow(leaderships)
            guard self.engine.mesh.knowsMesh else { continue }
            await self.follow(leaderships)
            let watched = self.shared.state.withLock { state in
                state.backlog.watched.compactMap { run in state.backlog.entries[run].map { (run: run, entry: $0) } }
            }
            for (run, entry) in watched where entry.phase == .delayed {
                guard case .ready(let due) = entry.work.stage, due ?? 0 <= wallClock() else { continue }
                self.change(entry.work.queue) { $0.move(run, from: entry, to: .queued) }
            }
            self.offerStalledRuns()
            self.resumeQueues()
            LimitReview(engine: self.engine).lookForChanges()
            guard case let now = ContinuousClock.now, now - checked >= period else { continue }
            checked = now
            let old = watched.filter { now - $0.entry.since >= period }
            self.checkHosts(of: old)
            self.updateGauges()
            self.lookForCycles(from: old.filter { $0.entry.phase == .gated })
        }
    }

    private func resumeQueues() {
        for (agent, runs) in self.shared.state.withLock({ $0.backlog.paused }) where !self.engine.isPaused(agent) {
            let entries = self.shared.state.withLock { state in
                runs.compactMap { run in state.backlog.entries[run].map { (run: run, entry: $0) } }
            }
            // The oldest comes first, since the queue's task may begin at once.
            let ordered = entries.sorted { ($0.entry.work.created, $0.run) < ($1.entry.work.created, $1.run) }
            for (run, entry) in ordered { self.change(entry.work.queue) { $0.move(run, from: entry, to: .queued) } }
        }
    }

    private func follow(_ current: [Partition: UInt64]) async {
        let gained = self.shared.state.withLock { state -> Set<Partition> in
            guard state.led != current else { return [] }
            let gained = Set(current.keys.filter { state.led[$0] != current[$0] })
            state.led = state.led.filter { current[$0] == $1 }
            state.backlog.forget(Set(state.backlog.entries.values.map(\.partition)).subtracting(current.keys))
            return gained
        }
        await withDiscardingTaskGroup { group in
            for partition in gained {
                group.addTask {
                    guard (try? await self.load(partition)) != nil else { return }
                    self.shared.state.withLock { state in
                        state.led[partition] = current[partition]
                        state.reviewed = [:]
                    }
                }
            }
        }
    }

    private func load(_ partition: Partition) async throws {
        self.change(nil) { $0.beginReading(partition) }
        defer { self.change(nil) { $0.endReading(partition) } }
        try await self.engine.mesh.forEachEntry(prefix: RunWork.prefix, in: partition, pageSize: Self.keysPerRead) {
            key, value in
            guard let work = try? JSON.decode(RunWork.self, from: value) else { return }
            let run = String(key.dropFirst(RunWork.prefix.count))
            self.change(work.queue) { $0.read(work, of: run, in: partition, at: wallClock()) }
        }
    }

    // MARK: Hosts

    private func checkHosts(of runs: [(run: String, entry: Backlog.Entry)]) {
        var hosted: [NodeID: [String: (run: String, entry: Backlog.Entry)]] = [:]
        for item in runs {
            if case .hosted(let host, let token) = item.entry.phase { hosted[host, default: [:]][token] = item }
        }
        let idle = self.shared.state.withLock { state in
            state.silent = state.silent.filter { hosted[$0.key] != nil }
            return hosted.filter { state.asking.insert($0.key).inserted }
        }
        for (host, items) in idle {
            self.engine.tasks.spawn {
                let (lost, reason) = await self.lost(among: Array(items.keys), on: host)
                defer { _ = self.shared.state.withLock { $0.asking.remove(host) } }
                for token in lost {
                    if let item = items[token] { await self.release(item.run, item.entry, token, reason) }
                }
            }
        }
    }

    /// One request covers all attempts on a node, so a long step needs no renewal in the log.
    private func lost(among tokens: [String], on host: NodeID) async -> ([String], RunActor.Release) {
        let asked = ContinuousClock.now
        do {
            var missing: [String] = []
            for first in stride(from: 0, to: tokens.count, by: Self.tokensPerRequest) {
                let some = Array(tokens[first...].prefix(Self.tokensPerRequest))
                missing += try await self.engine.executor.missing(among: some, on: host)
            }
            self.shared.state.withLock { $0.silent[host] = nil }
            return (missing, .interrupted)
        } catch {
            let since = self.shared.state.withLock { state in
                state.silent[host] = state.silent[host] ?? asked
                return state.silent[host] ?? asked
            }
            let isGone = !self.engine.mesh.members.contains(host) || .now - since >= Self.silenceMax
            return (isGone ? tokens : [], .silent)
        }
    }

    private func release(_ run: String, _ entry: Backlog.Entry, _ token: String, _ reason: RunActor.Release) async {
        guard case .claimed = entry.work.stage else {
            // The node never claimed what it was offered, or the run had ended.
            guard let record = try? await self.engine.actors.record(of: run) as RunRecord?? else { return }
            return self.change(entry.work.queue) {
                $0.move(run, from: entry, to: record?.work == entry.work ? .queued : nil)
            }
        }
        guard let permit = await self.engine.commands.wait(in: "lost", timeout: Self.silenceMax),
            self.isUnchanged(run, entry)
        else { return }
        self.engine.tasks.spawn {
            let verdict: RunActor.Verdict? = try? await self.engine.actors.call(
                run: run, .release(token: token, reason), holding: permit
            ).answer
            if verdict == .stale { self.change(nil) { $0.move(run, from: entry, to: nil) } }
        }
    }

    // MARK: Cycles

    /// Looks at one run of each of a few gates, those first that it has not looked at for longest.
    private func lookForCycles(from runs: [(run: String, entry: Backlog.Entry)]) {
        var gates: Set<String?> = []
        let chosen = runs.sorted { $0.entry.since < $1.entry.since }.filter {
            gates.insert($0.entry.work.suspectGate).inserted
        }
        .prefix(Self.cycleGatesMax)
        guard !chosen.isEmpty, !self.shared.state.withLock({ exchange(&$0.isLookingForCycles, with: true) }) else {
            return
        }
        self.engine.tasks.spawn {
            for (run, entry) in chosen {
                try? await WaitGraph.breakCycle(behind: run, self.engine.actors)
                self.change(nil) { $0.move(run, from: entry, to: .gated) }
            }
            self.shared.state.withLock { $0.isLookingForCycles = false }
        }
    }
}
