internal import Synchronization

extension RunContext {
    /// Whether an earlier attempt has accepted the arguments of the tool call with this key.
    ///
    /// The step of a refusal has no digest, and nothing below it.
    package func hasAccepted(toolCall key: String) -> Bool {
        (self.host as? Attempt)?.state.withLock { state in
            let steps = state.history.steps
            return steps[key]?.start.digest != nil || steps.keys.contains { $0.hasPrefix(key + "/") }
        } ?? false
    }
}
