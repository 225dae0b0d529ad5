internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore

/// Which runs wait for which, through children and gates.
///
/// A run can continue as soon as one of the runs that it waits for ends. So a wait can never end if every run that it
/// leads to only waits as well.
struct WaitGraph: Equatable {
    private struct Node: Equatable {
        var agent: String
        var created: UInt64
        var entries: Int
        /// The gate that it waits at, in words. Nil if it waits for children.
        var gate: String?
        var awaited: [String]
    }

    private static let nodesMax = 20_000

    private var nodes: [String: Node] = [:]

    /// Fails the newest run that waits at a gate in a cycle, if `run` can never continue.
    static func breakCycle(behind run: String, _ actors: ActorClient) async throws {
        // The reads are not atomic. Two equal readings show that nothing moved in between.
        guard let graph = try await Self(behind: run, actors), try await Self(behind: run, actors) == graph,
            let (victim, error) = graph.cycle(behind: run)
        else { return }
        _ = try await actors.call(SystemPath.run(victim), RunActor.Command.fail(error), as: Ignored.self)
    }

    /// Nil if one of the runs can continue.
    private init?(behind run: String, _ actors: ActorClient) async throws {
        var unread = [run]
        var holders = [String: [String]]()
        while let id = unread.popLast() {
            guard self.nodes[id] == nil else { continue }
            guard self.nodes.count < Self.nodesMax, let record = try await actors.record(of: id),
                let open = record.open,
                open.claim == nil, open.stop == nil, open.awaitedGate?.rate == nil
            else { return nil }
            var node = Node(agent: record.agent, created: record.created, entries: record.journal.count, awaited: [])
            if let gate = open.awaitedGate, let path = gate.actor {
                if holders[gate.path] == nil {
                    let read = GateActor.Command.read(from: nil)
                    let state = try await actors.call(path, read, as: GateActor.Record.self).answer
                    guard state.running.count >= state.capacity else { return nil }
                    holders[gate.path] = state.running.sorted()
                    unread += state.running
                }
                node.awaited = holders[gate.path] ?? []
                guard !node.awaited.contains(id) else { return nil }
                node.gate = gate.isSession ? "its session" : "max_concurrency \(gate.capacity)"
            } else {
                node.awaited = open.waits.byKey.values.compactMap(\.child).sorted()
                guard open.isParked, open.stall == nil, !open.waits.byKey.isEmpty,
                    node.awaited.count == open.waits.byKey.count
                else { return nil }
                unread += node.awaited
            }
            self.nodes[id] = node
        }
    }

    /// Every node that finds this cycle chooses the same run.
    private func cycle(behind run: String) -> (victim: String, error: AgentError)? {
        var path = [(id: String, node: Node)]()
        var seen = Set<String>()
        var next = run
        while seen.insert(next).inserted {
            guard let node = self.nodes[next], let first = node.awaited.first else { return nil }
            path.append((next, node))
            next = first
        }
        let cycle = Array(path.drop { $0.id != next })
        let gated = cycle.indices.filter { cycle[$0].node.gate != nil }
        guard
            let first = gated.max(by: {
                (cycle[$0].node.created, cycle[$0].id) < (cycle[$1].node.created, cycle[$1].id)
            })
        else { return nil }
        let runs = cycle[first...] + cycle[...first]
        let names = runs.map { "\($0.node.agent) (run \($0.id.prefix(8)))" }
        let waits = zip(runs, names.dropFirst()).map { run, next in
            "waits for " + (run.node.gate.map { "\($0), held by " } ?? "its child ") + next
        }
        let error = AgentError(
            .deadlock, "this wait can never end: \(names[0]) \(waits.prefix(20).joined(separator: ", which "))",
            hint: "raise max_concurrency, call an agent without that limit, or give the child another session")
        return (cycle[first].id, error)
    }
}
