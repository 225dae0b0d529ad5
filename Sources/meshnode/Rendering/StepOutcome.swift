/// Tells a step that has failed from one that the function has only stopped waiting for.
enum StepOutcome: String {
    case failed, canceled, interrupted, warned
    case timedOut = "timed out"

    init(errorCode: String) {
        switch errorCode {
        case "canceled": self = .canceled
        case "signal_timeout", "question_expired", "step_timeout", "timeout": self = .timedOut
        case "interrupted": self = .interrupted
        case "guardrail_warning": self = .warned
        default: self = .failed
        }
    }

    var style: Style { self == .failed ? .bad : self == .canceled ? .faint : .warning }
}
