internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

extension TurnFailure {
    /// The node does not take the handler's answer. This is no crash, since another try would repeat the turn's effects
    /// and give the same answer. The host replaces the handler, which believes that its turn has committed.
    static func invalidAnswer(
        _ cause: String, hint: String = "correct the handler; docs/reference/handlers.md describes a valid answer"
    ) -> TurnFailure {
        .refused(
            MeshError(.handlerFailed, "the handler's answer was refused: \(cause)", hint: hint, accepted: .yes),
            as: .invalidResult)
    }

    static let answerIsNotJSON = TurnFailure.invalidAnswer(
        "it is not a valid JSON object",
        hint: "write UTF-8 without NaN, Infinity or a repeated key, and nest values less than 500 deep")

    static func answerIsTooLarge(_ cause: String) -> TurnFailure {
        .invalidAnswer(cause, hint: "reply less, or change less in one turn")
    }
}

extension FailureType {
    /// The type of an error that a handler has answered.
    ///
    /// A code that is also one of the node's own failures counts as that only if a rule of the definition names it.
    /// Otherwise it gets a name that no rule can have, so that the standard rule does not repeat the turn.
    init(handlerCode code: String, retry: RetryPolicy?) {
        let failure = FailureType(code)
        let isOwn = [.crashed, .timeout, .hostLost, .invalidResult, .postponed].contains(failure)
        let isNamed = retry?.rules.contains { $0.failures.contains(failure) } == true
        self = isOwn && !isNamed ? FailureType("handler's \(code)") : failure
    }
}
