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
    init(status: Int, message: String, permission: String?, to request: String, of source: TicketSource) {
        let forge = source.forge
        let replace = forge.token.reference.map { "store it with 'meshnode secrets set \($0.name)'" }
        let needs = forge.kind == .gitea ? "the scopes write:issue and write:repository" : Self.gitHubPermissions
        let fix =
            switch status {
            case 401: "make a token with \(needs), and \(replace ?? "put it into \(forge.token)")"
            case 403:
                "give the token \(permission.map { "the permission \($0)" } ?? needs), "
                    + "and let its account write to \(source.repository)"
            case 404:
                "check config.url and config.repositories, and let the token's account write to \(source.repository)"
            case 300..<400: "redirects are not followed; give config.url and config.repositories their current values"
            default: "check the server at \(forge.site); the channel tries again at each poll"
            }
        let subject = status == 401 ? "the token is wrong or has expired: " : ""
        let detail = message.isEmpty ? "" : " (\(message))"
        self.init(.status(status), "\(subject)\(request) got HTTP \(status)\(detail)", fix: fix)
    }

    private static let gitHubPermissions =
        "write access to contents, issues and pull requests, and read access to actions and commit statuses"

    /// What the request has named was deleted, or has moved to another repository.
    var isGone: Bool { [.status(301), .status(404), .status(410)].contains(self.cause) }

    var mayHaveTakenEffect: Bool {
        switch self.cause {
        case .notSent: false
        case .noAnswer, .tooLarge: true
        case .status(let status): status >= 500
        }
    }

    /// Other requests would fail in the same way.
    var stopsPoll: Bool { [.notSent, .noAnswer, .status(401), .status(429)].contains(self.cause) }
}
