internal import MeshAPI
internal import Synchronization

/// What the tries of a `retry` have done at one node of its flow. A replay builds it again from the recorded steps.
final class TriedNode: Sendable {
    struct State {
        /// The keys of the node's own steps in all tries, oldest first.
        var keys: [String] = []
        var result: (input: JSONValue, output: JSONValue)?
        /// Its step has failed in the latest try that has reached it.
        var hasFailed = false
        /// Only of a `try`: the error that it has caught, and whether later tries go to the fallback at once.
        var caught: AgentError?
        var isStanding = false
        var parts: [String: TriedNode] = [:]
    }

    /// The name of the part that handles the failure of a `try`.
    static let fallback = "else"

    let state = Mutex(State())

    func part(_ name: String) -> TriedNode {
        self.state.withLock { state in
            let part = state.parts[name] ?? TriedNode()
            state.parts[name] = part
            return part
        }
    }

    /// With those of its parts.
    var keys: [String] {
        let state = self.state.withLock { $0 }
        return state.keys + state.parts.values.flatMap(\.keys)
    }

    /// Whether a step has failed, and nothing has made up for it.
    var hasFailedStep: Bool {
        let state = self.state.withLock { $0 }
        return state.result == nil && (state.hasFailed || state.parts.values.contains(where: \.hasFailedStep))
    }

    /// Each `try` that has begun its fallback and has not completed, with the keys of the fallback's steps.
    func openFallbacks(below path: [String] = []) -> [(path: [String], keys: [String])] {
        let state = self.state.withLock { $0 }
        guard state.result == nil else { return [] }
        var found: [(path: [String], keys: [String])] = []
        for (name, part) in state.parts.sorted(by: { $0.key < $1.key }) {
            if name == Self.fallback { found.append((path, part.keys)) }
            found += part.openFallbacks(below: path + [name])
        }
        return found
    }
}
