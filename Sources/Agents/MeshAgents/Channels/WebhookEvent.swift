internal import MeshAPI
internal import MeshRuns

/// The name and the delivery id of an event, which each sender puts in another place.
struct WebhookEvent {
    let body: JSONValue
    let id: String
    let sender: String
    /// The first is `channel.event`. GitLab has two names for an event, such as `issue` and `Issue Hook`.
    let names: [String]
    /// Those under which the same delivery may have come before. GitLab authenticates in two ways.
    let senders: [String]

    init(_ body: JSONValue, signature: WebhookSignature, header: (String) -> String?) {
        let scheme = signature.scheme
        let hook = header("X-Gitlab-Event")
        let isGitLab = scheme == .gitlab || scheme == .standard && hook != nil
        var names = [body["type"]?.string]
        var id = signature.id ?? body["id"]?.string
        switch scheme {
        case .github: names = [header("X-GitHub-Event")]
        case .slack:
            names = [((body["event"] ?? body)["type"] ?? body["command"])?.string]
            id = (body["event_id"] ?? body["trigger_id"])?.string
        case .gitlab:
            // The events that one event has caused share its UUID.
            id = signature.id ?? header("X-Gitlab-Event-UUID").map { digest($0, body.json) }
        case .stripe, .standard: break
        }
        if isGitLab { names += [(body["object_kind"] ?? body["event_name"])?.string, hook] }
        self.body = body
        self.id = id ?? digest(body.json)
        self.sender = scheme.rawValue
        self.names = names.compactMap(\.self)
        self.senders = (isGitLab ? [WebhookSignature.Scheme.standard, .gitlab] : [scheme]).map(\.rawValue)
    }
}
