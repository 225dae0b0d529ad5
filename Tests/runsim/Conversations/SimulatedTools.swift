import MeshAPI
import MeshRuns

@testable import MeshAgents

/// The calls of a generated session, and the systems on which they take effect.
final class SimulatedTools: ExternalTool, @unchecked Sendable {
    /// The calls of the session's own model, in order.
    private(set) var roots: [PlannedCall] = []
    private var all: [String: PlannedCall] = [:]
    private unowned let scenario: ConversationScenario
    private let scheduler = Scheduler.shared

    init(in scenario: ConversationScenario) { self.scenario = scenario }

    /// The call whose marker is the first in the text.
    func call(in text: String) -> PlannedCall? { text.markers("t").first.flatMap { self.all[$0] } }

    /// Plans the calls of one reply. With a pause, one of them or of their sub-agents' calls waits there.
    func planRound(pausingAt pause: SimulatedModel.Pause?) -> [PlannedCall] {
        let calls = self.round(at: 0, pausingAt: pause)
        self.roots += calls
        return calls
    }

    private func round(at depth: Int, pausingAt pause: SimulatedModel.Pause?) -> [PlannedCall] {
        let count = self.scheduler.draw(1...(depth == 0 ? 3 : 2))
        let holding = self.scheduler.draw(0...count - 1)
        return (0..<count).map { self.plan(at: depth, pausingAt: $0 == holding ? pause : nil) }
    }

    private func plan(at depth: Int, pausingAt pause: SimulatedModel.Pause?) -> PlannedCall {
        let isInWorker = depth == 0 && self.scenario.kind != .yaml
        var choices: [PlannedCall.Tool] =
            switch pause {
            case .tool: [.look, .pay, .own, .delegate]
            case .question: [.refund, .refund, .ownAsking, .delegate]
            case .child: [.delegate]
            default: [.look, .look, .pay, .pay, .wire, .refund, .refund, .delegate, .delegate, .own, .own, .ownAsking]
            }
        choices.removeAll { [.own, .ownAsking].contains($0) && !isInWorker || $0 == .delegate && depth == 2 }
        let tool = self.scheduler.pick(choices)
        let passesOn = tool == .delegate && (pause != .child || depth == 0 && self.scheduler.chance(30))
        let call = PlannedCall(self.all.count + 1, of: tool, holds: pause != nil && !passesOn)
        self.all[call.marker] = call
        if tool == .delegate { call.inner = self.round(at: depth + 1, pausingAt: passesOn ? pause : nil) }
        return call
    }

    /// Lets the call take effect.
    func execute(_ call: PlannedCall) {
        self.scenario.world.note("executes \(call.marker) of \(call.tool)")
        self.scenario.count(.executions)
        call.executions.append(self.scenario.user.actions)
        self.scenario.checks.executed(call)
    }

    /// The time that a tool takes after its effect, in milliseconds.
    var duration: Int { self.scheduler.draw(0...self.scheduler.pick([0, 30, 300])) }

    func call(_ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using: ToolEnvironment) async throws
        -> String
    {
        let scenario = self.scenario
        try scenario.checkIsAlive()
        guard let call = self.call(in: arguments.json) else { preconditionFailure("no model has made \(arguments)") }
        scenario.checks.toolBegins()
        self.execute(call)
        if call.tool == .wire { scenario.count(.timeouts) }
        return try await ToolLimits.run(call.tool.rawValue, within: timeout) {
            try await scenario.sleep(call.tool == .wire ? 60_000 : self.duration)
            if call.holds { try await scenario.model.wait(at: .tool) }
            return call.result
        }
    }
}
