internal import MeshAPI
internal import MeshEngine
internal import MeshRuns
internal import MeshSandbox
internal import Synchronization

/// Limits the sandboxes of a node by their number and their memory. A namespace gets fewer, so that one team cannot hold
/// them all.
enum SandboxSlots {
    /// The right to run one sandbox. It must be released exactly once.
    struct Slot: Sendable {
        /// Its memory is lower than was asked for if the node has no more to spare.
        let sandbox: Sandbox
        fileprivate let permits: [Permits.Permit]

        func release() {
            SandboxMemory.ofNode.release(self.sandbox.memory)
            for permit in self.permits { permit.release() }
        }
    }

    private static let countMax = (node: 12, team: 8)
    private static let waitMax = Duration.seconds(600)
    private static let ofNode = Permits(countMax.node)
    /// Runs without a namespace count as one team.
    private static let ofTeams = Mutex<[String: Permits]>([:])

    /// Callers take turns within a team, and teams within the node.
    static func take(for sandbox: Sandbox, as step: RunStep, in workspace: Workspace, owner: String?) async throws
        -> Slot
    {
        let permits = try await Self.permits(for: step, in: workspace, owner: owner)
        var admitted = sandbox
        admitted.memory = try await Self.memory(sandbox.memory, for: step, in: workspace)
        if admitted.memory < sandbox.memory {
            StepActivity.current?.warn(
                "the sandbox has \(admitted.memory >> 20) MiB of memory instead of \(sandbox.memory >> 20) MiB, since "
                    + "this node can spare no more")
        }
        return Slot(sandbox: admitted, permits: permits)
    }

    private static func memory(_ wanted: Int, for step: RunStep, in workspace: Workspace) async throws -> Int {
        let memory = SandboxMemory.ofNode
        if let granted = memory.take(wanted) { return granted }
        let short = "this node has too little free memory for a sandbox of \(wanted >> 20) MiB"
        var granted: Int?
        do {
            _ = try await workspace.waiting(because: short, at: "\(step.key)/wait-memory") {
                granted = await memory.wait(for: wanted, in: workspace.namespace ?? "", timeout: Self.waitMax)
                return granted
            }
            try Task.checkCancellation()
        } catch {
            memory.release(granted ?? 0)
            throw error
        }
        guard let granted else {
            throw AgentError(
                .toolUnavailable, short, hint: "try again later, lower the tool's memory, or give the node more")
        }
        return granted
    }

    private static func permits(for step: RunStep, in workspace: Workspace, owner: String?) async throws
        -> [Permits.Permit]
    {
        let team = workspace.namespace ?? ""
        let own = Self.ofTeams.withLock { teams in
            teams[team] = teams[team] ?? Permits(Self.countMax.team)
            return teams[team] ?? Self.ofNode
        }
        let whose = team.isEmpty ? "the runs without a namespace" : "the namespace \(team)"
        var permits: [Permits.Permit] = []
        for (slots, line, busy) in [
            (own, owner ?? "", "all \(Self.countMax.team) sandboxes that \(whose) may use on this node are busy"),
            (Self.ofNode, team, "all \(Self.countMax.node) sandboxes of this node are busy"),
        ] {
            var permit = slots.take()
            if permit == nil {
                permit = try await workspace.waiting(because: busy, at: "\(step.key)/wait-\(permits.count)") {
                    await slots.wait(in: line, timeout: Self.waitMax)
                }
            }
            try Task.checkCancellation()
            guard let permit else { throw AgentError(.toolUnavailable, busy, hint: "try again later") }
            permits.append(permit)
        }
        return permits
    }
}
