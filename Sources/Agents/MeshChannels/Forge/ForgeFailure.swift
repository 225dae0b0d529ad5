internal import MeshAPI
internal import MeshAgents
internal import MeshModels

/// A request that the forge has refused, or has not answered.
struct ForgeFailure: Error {
    enum Cause: Equatable {
        /// No request was sent.
        case notSent
        case noAnswer
        case tooLarge
        case status(Int)
    }

    var cause: Cause
    var trouble: ChannelTrouble

    init(_ cause: Cause, _ text: String, fix: String) {
        self.cause = cause
        self.trouble = ChannelTrouble(text: text, fix: fix)
    }

    /// `permission` is what GitHub names as needed.
    init(status: Int, message: String, permission: String?, to request: String, advice: TokenAdvice) {
        let forge = advice.source.forge
        let fix =
            switch status {
            case 401: advice.forWrongToken
            case 403: advice.forRefusal(needing: permission)
            case 404: advice.forHiddenRepository
            case 300..<400: "redirects are not followed; give config.url and config.repositories their current values"
            default: "check the server at \(forge.site); the channel tries again at each poll"
            }
        let subject = status == 401 ? "the token is wrong or has expired: " : ""
        let detail = message.isEmpty ? "" : " (\(message))"
        self.init(.status(status), "\(subject)\(request) got HTTP \(status)\(detail)", fix: fix)
    }

    /// What the request has named was deleted, or has moved to another repository.
    var isGone: Bool { [.status(301), .status(404), .status(410)].contains(self.cause) }

    var mayHaveTakenEffect: Bool {
        switch self.cause {
        case .notSent: false
        case .noAnswer, .tooLarge: true
        case .status(let status): status >= 500
        }
    }

    /// The token is missing, wrong or at its rate limit, whatever the request has named.
    var isOfToken: Bool { [.notSent, .status(401), .status(429)].contains(self.cause) }

    /// Other requests would fail in the same way.
    var stopsPoll: Bool { [.notSent, .noAnswer, .status(401), .status(429)].contains(self.cause) }
}
