internal import HTTPTypes
internal import MeshAPI
internal import MeshCore
internal import MeshJournal

/// Makes messages of the calls and sends of a client's connection, on the event loop and with the checks of their routes.
///
/// It takes only a request that passes all checks without waiting. The router serves every other one, and so it alone
/// refuses, writes to the audit log, and counts the rates of the whole mesh.
struct MessageLane: Sendable {
    struct Admitted {
        var message: OutgoingMessage
        var isCall: Bool
    }

    let intake: any MessageIntake
    private let messages: MessageRoutes
    private let routes: [(prefix: String, route: Route)]
    private let authenticator: Authenticator
    private let limits: HTTPGateway.Limits

    /// Nil for a node that takes no messages in batches.
    init?(_ groups: [any RouteGroup], _ routes: [Route], authenticator: Authenticator, limits: HTTPGateway.Limits) {
        guard let messages = groups.lazy.compactMap({ $0 as? MessageRoutes }).first,
            let intake = messages.control as? any MessageIntake
        else { return nil }
        (self.messages, self.intake, self.authenticator, self.limits) = (messages, intake, authenticator, limits)
        self.routes = routes.filter { [MessageRoutes.callPath, MessageRoutes.sendPath].contains($0.path) }
            .map { (String($0.path.dropLast(2)), $0) }
    }

    /// The credential as it is now. Nil if it has ended, or if its requests need the router.
    func current(_ credential: Credential) -> Credential? {
        guard credential.caller.browser == nil, (try? self.authenticator.policy.requireJoined()) != nil else {
            return nil
        }
        let keys = self.authenticator.policy.keys
        let current =
            if let key = credential.key { keys?.credential(ofKey: key.name, fingerprint: key.fingerprint) } else {
                credential.isValid?() == false ? nil : credential
            }
        return current?.meshRequestsPerMinute == nil ? current : nil
    }

    func admit(_ request: FrameRequest, from credential: Credential) -> Admitted? {
        let target = request.target.utf8
        guard request.method == .post, target.count <= self.limits.targetBytesMax,
            request.body.count <= self.limits.bodyBytesMax, !request.headers.contains(.contentEncoding),
            let (prefix, route) = self.routes.first(where: { target.starts(with: $0.prefix.utf8) })
        else { return nil }
        let rest = target.dropFirst(prefix.utf8.count)
        let mark = rest.firstIndex(of: UInt8(ascii: "?"))
        let path = String(Substring(rest[..<(mark ?? rest.endIndex)]))
        do {
            let callers = try self.authenticator.callers(of: credential, on: route)
            var routed = try RoutedRequest(
                parameters: ["**": path], headers: request.headers,
                query: mark.map { String(Substring(rest[$0...].dropFirst())) }, accepted: route.query)
            (routed.credential, routed.acting, routed.body) = (credential, callers.first, request.body)
            routed.policy = self.authenticator.policy
            try route.checkTarget(of: routed)
            let isCall = route.path == MessageRoutes.callPath
            let message = try self.messages.message(of: routed, to: path, isCall: isCall)
            guard !message.path.isReserved || RouteAudit.holdsOnlyData(message.path) else { return nil }
            // It comes last, so that no request is counted here and by the router too.
            try self.authenticator.policy.countOnThisNode(credential)
            return Admitted(message: message, isCall: isCall)
        } catch { return nil }
    }
}
