internal import Logging
public import MeshAPI
public import MeshCore
internal import MeshRaft
internal import Synchronization

// Eviction and forced recovery. They are one procedure: shut the lost nodes out on every survivor, then continue each
// group that has no quorum from its most recent surviving replica.
extension Runtime {
    private static let bystanderTimeout = Duration.seconds(1)
    private static let recoveryTimeout = Duration.seconds(60)

    /// Evicts a member that is down, or all such members of one name. Refuses if acknowledged data could be lost.
    ///
    /// - Parameter known: the names of the members that this node has met, in this boot or an earlier one.
    public func evict(_ text: String, known: [NodeID: String]) async throws -> RecoveryView {
        try await self.exclusively { survey, plan in
            let names = Self.names(known, survey)
            let nodes = try Self.members(text, among: names, survey)
            let name = names[nodes[0]] ?? nodes[0].short
            // A group of two voters goes on only if this very node is the one that it lacks.
            let isSafe = plan.outcomes.allSatisfy { group, outcome in
                outcome == .intact && nodes.contains { survey.best(of: group)?.replicas.replica(on: $0) != nil }
            }
            guard isSafe else {
                throw MeshError(
                    .conflict,
                    "\(name) was not evicted: \(counted(plan.outcomes.count, "group")) would stay without a quorum",
                    hint: "start the other members that are down; if they are gone for good, run 'meshnode recover'")
            }
            return try await self.carryOut(plan, evicting: nodes, names, survey)
        }
    }

    /// Evicts all members that are down and may hold replicas, and continues the groups that have no quorum without them.
    public func recover(acceptingLoss: Bool, known: [NodeID: String]) async throws -> RecoveryView {
        try await self.exclusively { survey, plan in
            let names = Self.names(known, survey)
            // Any of them could hold a later configuration of a recovered group, and form a quorum with another.
            let down = survey.holders.union(names.keys).subtracting(survey.nodes.keys).subtracting(survey.evicted)
                .subtracting(survey.withoutReplicas).subtracting(survey.bystanders)
            let lost = plan.outcomes.isEmpty ? [] : down.sorted()
            guard acceptingLoss else {
                var view = plan.view
                view.evicted = Self.labels(of: lost, names)
                return view
            }
            return try await self.carryOut(plan, evicting: lost, names, survey)
        }
    }

    private func exclusively(_ body: (Survey, RecoveryPlan) async throws -> RecoveryView) async throws -> RecoveryView {
        guard !self.isRecovering.exchange(true, ordering: .acquiring) else {
            throw MeshError(.conflict, "an eviction or a recovery is in progress on this node", hint: "wait for it")
        }
        defer { self.isRecovering.store(false, ordering: .releasing) }
        let survey = try await self.survey()
        guard survey.nodes.values.contains(where: { !$0.replicas.isEmpty }) else {
            throw MeshError(
                .conflict, "none of the running members has ever held a replica",
                hint: "start a member that has, restore a backup, or bootstrap the mesh with 'meshnode init'")
        }
        return try await body(survey, RecoveryPlan(survey, groups: self.partitions.allGroups))
    }

    private func carryOut(
        _ plan: RecoveryPlan, evicting lost: [NodeID], _ names: [NodeID: String], _ first: Survey
    ) async throws -> RecoveryView {
        var view = plan.view
        view.evicted = Self.labels(of: lost, names)
        view.applied = !lost.isEmpty || !plan.outcomes.isEmpty
        if view.applied {
            self.logger.warning(
                "an operator evicts members",
                metadata: [
                    "members": "\(view.evicted.joined(separator: ","))",
                    "groups_without_quorum": "\(plan.outcomes.count)",
                    "possibly_stale": "\(view.possibly_stale.count)", "lost": "\(view.lost.count)",
                ])
        }
        // The same survivors throughout: one that dropped out may have taken over a group already.
        let survivors = first.nodes.keys.sorted()
        let eviction = ReplicaRequest.evict(first.evicted.union(lost).sorted())
        try await self.ask(all: survivors, eviction)
        // One that misses this learns it from the leader of the meta group.
        await self.answers(of: first.bystanders, to: eviction, within: Self.bystanderTimeout)
        let incarnationID = UInt64.random(in: 1 ... .max)
        let deadline = MonotonicClock.now + Self.recoveryTimeout
        while MonotonicClock.now < deadline {
            let survey = try await self.survey(of: survivors)
            let orders = plan.orders(survey, incarnationID: incarnationID)
            if orders.isEmpty, plan.isDone(survey) { return view }
            for (node, orders) in orders { _ = try await self.ask(node, .recover(orders)) }
            try await Task.sleep(for: .milliseconds(200))
        }
        throw MeshError(
            .deadlineExceeded, "some groups have no leader after \(Self.recoveryTimeout)",
            hint: "check 'meshnode status' on each node, then run the command again")
    }

    private static func names(_ known: [NodeID: String], _ survey: Survey) -> [NodeID: String] {
        known.merging(survey.members.map { ($0.id, $0.name) }) { first, _ in first }
    }

    /// Their names, with the id where a name is ambiguous.
    private static func labels(of nodes: [NodeID], _ names: [NodeID: String]) -> [String] {
        nodes.map { node in
            guard let name = names[node] else { return node.short }
            return nodes.contains { $0 != node && names[$0] == name } ? "\(name) (\(node.short))" : name
        }.sorted()
    }

    /// At least one member. A name means all that had it and are down, since each reinstalled node leaves a predecessor.
    private static func members(_ text: String, among names: [NodeID: String], _ survey: Survey) throws -> [NodeID] {
        let named = names.filter { $0.value == text }.keys.sorted()
        let matches =
            named.isEmpty && text.utf8.count >= 4
            ? survey.holders.union(names.keys).filter { $0.description.hasPrefix(text) }.sorted() : named
        let down = matches.filter { survey.nodes[$0] == nil && !survey.bystanders.contains($0) }
        let open = down.filter { !survey.evicted.contains($0) }
        guard !matches.isEmpty else {
            throw MeshError(
                .notFound, "no member is called '\(text.prefix(64))'", hint: "'meshnode members' lists them")
        }
        // Two that hold replicas may be different machines, of which one comes back.
        guard open.count <= 1 || !named.isEmpty && survey.holders.intersection(open).count <= 1 else {
            throw MeshError(
                .invalidArgument, "\(open.count) members that are down match '\(text)'",
                hint: "name one by its id: \(open.map(\.short).joined(separator: ", "))")
        }
        guard open.isEmpty else { return open }
        // Evicting a node again does nothing, unless the name now belongs to a running node.
        guard down.count == matches.count else {
            throw MeshError(
                .conflict, "\(text) is running",
                hint: "run 'meshnode leave' there, or stop it and wait until 'meshnode members' shows that")
        }
        return down
    }
}
