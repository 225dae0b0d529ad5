/// How gateways and providers say that the money of a key, a user or a team is spent.
///
/// The status does not tell: LiteLLM has used 400, 429 and 422, OpenRouter uses 403, and Vercel and Bifrost use 402.
enum SpentBudget {
    static let hint = "raise the budget at the gateway or the provider, or wait until it is reset"

    /// Parts of an error's code or type, since some put a scope first, as in `organization_spend_limit_exceeded`.
    private static let codes = [
        "budget_exceeded", "budget_exhausted", "spend_limit", "quota_for_entity_exceeded", "credit_balance_exhausted",
        "insufficient_funds", "insufficient_credits", "billing_hard_limit",
    ]
    private static let phrases = [
        "budget exceeded", "budget has been exceeded", "budget is exceeded", "budget_exceeded", "exceeded budget",
        "exceededbudget", "exceeded your budget", "exceeded its budget", "crossed budget", "over budget",
        "budget limit", "budget exhausted", "budget has been exhausted", "budget is exhausted", "budget reached",
        "budget has been reached", "spend limit", "spending limit", "spend cap", "spending cap", "insufficient credits",
    ]
    /// These budgets are not money, or refill within moments.
    private static let others = [
        "token budget", "thinking budget", "request budget", "retry budget", "time budget", "per minute", "per second",
    ]
    /// OpenRouter reserves money for the requests in progress, and frees it when they end.
    private static let reservations = ["in_flight", "in-flight"]
    /// LiteLLM's own wording, which it may put behind the name of an exception.
    private static let gatewayPhrases = [
        "exceededbudget:", "budgetexceedederror:", "budget has been exceeded!", "crossed budget:",
    ]

    /// An error about a request's content may quote it, so there a common phrase counts only at the message's start.
    static func isReported(by error: ServerError, status: UInt?) -> Bool {
        guard !error.isAboutRequest, !error.mentions(anyOf: self.reservations) else { return false }
        if error.codes.contains(where: { code in self.codes.contains { code.contains($0) } }) { return true }
        let message = error.message.lowercased()
        guard !self.others.contains(where: { message.contains($0) }) else { return false }
        guard let status, ServerError.quotingStatuses.contains(status) else {
            return self.phrases.contains { message.contains($0) }
        }
        return self.phrases.contains { message.hasPrefix($0) } || self.gatewayPhrases.contains { message.contains($0) }
    }
}
