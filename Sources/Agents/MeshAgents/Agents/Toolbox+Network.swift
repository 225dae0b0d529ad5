internal import MeshEngine
internal import MeshRuns
internal import MeshSandbox

extension Toolbox {
    /// The tool for one call of this run: its rules know the run's session, and the ticket of that session.
    func bound(_ tool: SandboxTool, to run: RunContext) async throws -> SandboxTool {
        guard let network = tool.sandbox.network else { return tool }
        var ticket: TicketRepository?
        if network.takesTicket, let actors = (run.host.node as? Attempt)?.actors {
            ticket = try await TicketBinding.repository(ofRun: run.id, using: actors)
        }
        var tool = tool
        tool.sandbox.network = try network.bound(to: run.session, ticket: ticket)
        return tool
    }
}
