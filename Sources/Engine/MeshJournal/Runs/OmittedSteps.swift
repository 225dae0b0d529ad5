internal import MeshAPI
internal import MeshRuns

/// The steps of one kind and name that an abridged view of a run leaves out.
struct OmittedSteps: Codable, Sendable {
    var kind: String
    @Nullable var name: String?
    /// By state: `open`, `completed`, `failed` or `canceled`.
    var counts: [String: Int] = [:]
    var usage = Usage()
    /// The latest of their ends.
    var ended: String?
}

extension RunView {
    /// Keeps the first `limit` steps of each kind, name and state, and all with network writes. It sums up the others.
    package func abridged(to limit: Int?) -> RunView {
        guard let limit, self.steps.count > limit else { return self }
        var view = self
        var seen = [String: Int]()
        var omitted = [String: OmittedSteps]()
        for rest in self.omittedSteps ?? [] { omitted["\(rest.kind) \(rest.name ?? "")"] = rest }
        view.steps = self.steps.filter { step in
            let outcome = step.error.map { $0.code == AgentError.canceled.code ? "canceled" : "failed" }
            let state = outcome ?? (step.ended == nil ? "open" : "completed")
            let group = "\(step.kind) \(step.name ?? "")"
            seen[state + group, default: 0] += 1
            guard seen[state + group, default: 0] > limit, step.writes == nil else { return true }
            var rest = omitted[group] ?? OmittedSteps(kind: step.kind, name: step.name)
            rest.counts[state, default: 0] += 1
            rest.usage = rest.usage + step.usage
            rest.ended = [rest.ended, step.ended].compactMap(\.self).max()
            omitted[group] = rest
            return false
        }
        if !omitted.isEmpty { view.omittedSteps = omitted.sorted { $0.key < $1.key }.map(\.value) }
        return view
    }
}
