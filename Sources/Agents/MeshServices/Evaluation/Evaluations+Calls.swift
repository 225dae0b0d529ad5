internal import MeshCore
internal import MeshEngine
package import MeshJournal
internal import MeshRuns

/// What a run and its descendants have called.
package struct RunCalls: Sendable {
    package struct Entry: Sendable {
        package var call: RecordedCall
        package var run: String
        package var key: String
        /// False if it was canceled.
        package var hasEnded: Bool
    }

    package var entries: [Entry] = []
    /// The names of all tools, steps and agents that it has called, at any depth.
    package var names: [String] = []
    /// Those of the tools that a model has asked for, or that a flow or a function has called.
    package var tools: [String] = []
    /// Guardrails keep the arguments of some calls from the caller.
    var isConcealed = false
}

extension Evaluations {
    private static let callsMax = 2_000

    /// A child that a worker executes is one call. Any other child contributes its own calls.
    package func calls(of run: RunHistory) async throws -> RunCalls {
        var calls = RunCalls()
        try await self.collect(run.id, below: [], into: &calls)
        return calls
    }

    private func collect(_ id: String, below path: [String], into calls: inout RunCalls) async throws {
        guard let run = try await self.actors.history(of: id) else {
            throw MeshError(.conflict, "run \(id), which belongs to it, has expired or was deleted")
        }
        if self.service.permissions.concealment(of: run.record) != nil { calls.isConcealed = true }
        // A worker's step can enter the journal after the steps inside it.
        var outer = run.orderedSteps.map(\.start).filter {
            $0.node != nil && $0.child == nil && run.call(of: $0, below: path)?.kind == .tool
        }
        for step in run.orderedSteps {
            let start = step.start
            guard var call = run.call(of: start, below: path) else {
                if start.kind == .tool, start.arguments != nil, let name = start.name { calls.note(name, as: name) }
                continue
            }
            if call.kind == .tool { calls.note(call.name, as: call.alias ?? call.name) }
            // The outer step answers for all that is inside it. An approval comes before its tool.
            guard !outer.contains(where: start.isInside) || start.key.hasSuffix("/approval") else { continue }
            if let id = try await self.child(at: start, of: run) {
                let child = try await self.actors.history(of: id)
                if child == nil || child?.isWorkers == false {
                    try await self.collect(id, below: path + [start.key], into: &calls)
                    continue
                }
                call.arguments = child?.input
            }
            guard calls.entries.count < Self.callsMax else {
                throw MeshError(.tooLarge, "a case has at most \(Self.callsMax) calls")
            }
            if call.kind == .tool { outer.append(start) }
            let hasEnded = step.end != nil && step.end?.error != .canceled
            calls.entries.append(
                RunCalls.Entry(call: run.completing(call, from: step), run: id, key: start.key, hasEnded: hasEnded))
        }
        guard run.status == .completed, let next = run.record.lineage?.next else { return }
        try await self.collect(next, below: path, into: &calls)
    }

    /// The child of a step that a retry has copied stays with the run that has started it.
    private func child(at start: StepStart, of run: RunHistory) async throws -> String? {
        guard start.kind == .agent, start.child == nil, start.ranOn != nil, let id = run.record.lineage?.forkedFrom
        else { return start.child }
        guard let earlier = try await self.actors.history(of: id), let step = earlier.steps[start.key] else {
            throw MeshError(.conflict, "run \(id), whose steps it has copied, has expired or was deleted")
        }
        return try await self.child(at: step.start, of: earlier)
    }
}

extension RunCalls {
    fileprivate mutating func note(_ name: String, as tool: String) {
        for each in [name, tool] where !self.names.contains(each) { self.names.append(each) }
        if !self.tools.contains(tool) { self.tools.append(tool) }
    }
}
