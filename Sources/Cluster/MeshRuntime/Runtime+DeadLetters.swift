public import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshMembership

// What operators see of dead letters and do with them, wherever their partitions are led.

extension Runtime {
    /// How many one order may name or find.
    private static let actsMax = 10_000
    private static let actTimeout = Duration.seconds(10)
    private static let retryPause = Duration.milliseconds(100)
    private static let repetitionsMax = 20
    private static let unreplayable =
        "its sender was told that it failed and may have made up for that, so a replay could have both effects"

    /// A page of them, in order of ids; of the members that answer in time.
    public func deadLetters(_ page: DeadLetterPage) async throws -> DeadLettersView {
        var view = await self.records(page)
        let details = await self.details(ofDeadLetters: view.dead_letters.map(\.id))
        view.dead_letters = view.dead_letters.map { details[$0.id] ?? $0 }
        return view
    }

    /// The views that need the message too, by id. Each member answers for the partitions that it leads.
    private func details(ofDeadLetters ids: [String]) async -> [String: DeadLetterView] {
        guard !ids.isEmpty else { return [:] }
        let alive = Set(self.members)
        let holders = self.possibleHolders.filter(alive.contains)
        return await withTaskGroup(of: [DeadLetterView].self) { group in
            for node in Set(holders + [self.localNode]) {
                group.addTask {
                    let answer = try? await self.ask(
                        .deadLetters(ids: ids), on: node, timeout: self.configuration.listingTimeout)
                    return answer.flatMap { try? JSON.decode([DeadLetterView].self, from: $0) } ?? []
                }
            }
            var views: [String: DeadLetterView] = [:]
            for await found in group { for view in found { views[view.id] = view } }
            return views
        }
    }

    private func records(_ page: DeadLetterPage) async -> DeadLettersView {
        let (view, silent, leaderless) = await self.listing { await self.deadLetters(page, on: $0) }
        return DeadLettersView(
            dead_letters: view.dead_letters, next: view.next, missing: (view.missing + silent).sorted(),
            leaderless: leaderless)
    }

    private func deadLetters(_ page: DeadLetterPage, on members: [NodeID]) async -> DeadLettersView {
        let deadline = MonotonicClock.now + self.configuration.listingTimeout
        return await withTaskGroup(of: (NodeID, [DeadLetterAnswer.Entry]?).self) { group in
            for node in members {
                group.addTask {
                    guard case .list(let entries) = await self.ask(node, .list(page), deadline: deadline) else {
                        return (node, nil)
                    }
                    return (node, entries)
                }
            }
            var found: [DeadLetterID: DeadLetterRecord] = [:]
            var missing: [String] = []
            for await (node, entries) in group {
                // One that has not heard of its successor yet may tell of the same letters.
                for entry in entries ?? [] { found[entry.id] = entry.record }
                if entries == nil { missing.append(self.name(of: node)) }
            }
            let letters = found.sorted { $0.key < $1.key }.prefix(page.limit)
            return DeadLettersView(
                dead_letters: letters.map { DeadLetterView($0.key, $0.value) },
                next: letters.count == page.limit ? letters.last?.key.description : nil, missing: missing,
                leaderless: 0)
        }
    }

    /// One with its body.
    public func deadLetter(_ id: DeadLetterID) async throws -> (letter: DeadLetterView, body: [UInt8]) {
        switch try await self.askLeader(of: id.partition, .show(id)) {
        case .letter(let entry, let envelope):
            return (DeadLetterView(entry.id, entry.record, envelope), envelope.shownBody)
        case .refused(let error): throw error
        default:
            throw MeshError(
                .notFound, "there is no dead letter \(id)",
                hint: "'meshnode deadletters list' lists them")
        }
    }

    /// Those named, or all of the paths that begin with a text, as they are when this begins.
    public func act(
        _ action: DeadLetterAction, on selection: DeadLetterSelection
    ) async throws -> DeadLetterResultView {
        var view = DeadLetterResultView()
        var ids: [DeadLetterID] = []
        switch selection {
        case .named(let named):
            guard named.count <= Self.actsMax else {
                throw MeshError(
                    .invalidArgument, "\(named.count) dead letters in one request; the limit is \(Self.actsMax)")
            }
            ids = Array(Set(named)).sorted()
        case .under(let prefix):
            var page = DeadLetterPage(prefix: prefix)
            var repetitions = 0
            while ids.count < Self.actsMax {
                let part = await self.records(page)
                // A partition may just be between two leaders.
                if part.leaderless > 0, part.missing.isEmpty, repetitions < Self.repetitionsMax {
                    repetitions += 1
                    try await Task.sleep(for: Self.retryPause)
                    continue
                }
                // Whoever answers later is asked only for what comes behind this page.
                view.unreached = Set(view.unreached).union(part.missing).sorted()
                view.leaderless = max(view.leaderless, part.leaderless)
                ids += part.dead_letters.compactMap { DeadLetterID($0.id) }
                guard let next = part.next.flatMap({ DeadLetterID($0) }) else { break }
                page.after = next
                view.more = ids.count >= Self.actsMax
            }
        }
        for (partition, ids) in Dictionary(grouping: ids, by: \.partition).sorted(by: { $0.key < $1.key }) {
            var rest = ids.map(\.number)[...]
            while !rest.isEmpty {
                let part = Array(rest.prefix(DeadLetterCommand.numbersMax))
                rest = rest.dropFirst(part.count)
                let done = Set(try await self.act(action, partition, part))
                func id(_ number: UInt64) -> String { DeadLetterID(partition: partition, number: number).description }
                view.done += part.filter(done.contains).map(id)
                let left = part.filter { !done.contains($0) }.map(id)
                let details = await self.details(ofDeadLetters: action == .replay ? left : [])
                for id in left {
                    guard details[id]?.replayable == false else {
                        view.absent.append(id)
                        continue
                    }
                    view.refused = view.refused ?? [:]
                    view.refused?[id] = Self.unreplayable
                }
            }
        }
        return view
    }

    private func act(_ action: DeadLetterAction, _ partition: Partition, _ numbers: [UInt64]) async throws -> [UInt64] {
        switch try await self.askLeader(of: partition, .act(action, partition, numbers)) {
        case .done(let done): return done
        case .missing: return []
        case .refused(let error): throw error
        default: throw MeshError(.internalError, "the leader of \(partition) sent an unexpected response")
        }
    }

    // MARK: Asking

    /// Asks whoever leads, again while leadership moves. Nothing is done twice: what was done once is gone.
    private func askLeader(of partition: Partition, _ query: DeadLetterQuery) async throws -> DeadLetterAnswer {
        let partitions = self.partitions
        guard Int(partition.index) < partitions.configuration.placement.partitions else { return .missing }
        let deadline = MonotonicClock.now + Self.actTimeout
        var named: NodeID?
        while MonotonicClock.now < deadline {
            let leader = named ?? partitions.surroundings.service(of: partition)?.leader(of: partition)
            let target = leader ?? self.possibleHolders.randomElement() ?? self.directory.localID
            let waitLimit = min(deadline, MonotonicClock.now + self.configuration.listingTimeout)
            switch await self.ask(target, query, deadline: waitLimit) {
            case .elsewhere(let leader): named = leader
            case nil: named = nil
            case let answer?: return answer
            }
            try await Task.sleep(for: Self.retryPause)
        }
        let mayHaveActed = if case .act = query { true } else { false }
        throw MeshError(
            .unavailable, "no leader of partition \(partition.index) answered within \(Self.actTimeout)",
            hint: "check it with 'meshnode partitions --lacking'", accepted: mayHaveActed ? .unknown : .no,
            retryAfter: .seconds(1))
    }

    private func ask(_ node: NodeID, _ query: DeadLetterQuery, deadline: Instant) async -> DeadLetterAnswer? {
        guard node == self.directory.localID else {
            let body = await self.ask(node, .deadLetters(query), deadline: deadline)
            return body.flatMap { try? DeadLetterAnswer(decoding: $0) }
        }
        let answer = await self.requests.perform(to: nil, deadline: deadline) { number in
            self.partitions.answer(query) { self.requests.answered(number, by: nil, .listing($0.encoded())) }
        }
        guard case .listing(let body) = answer else { return nil }
        return try? DeadLetterAnswer(decoding: body)
    }
}
