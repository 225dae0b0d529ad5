internal import MeshAPI
internal import MeshClient
internal import NIOHTTP1

extension AgentError {
    init(_ failure: NodeFailure, at address: NodeAddress) {
        let node = address.description
        switch failure {
        case .refused(let answer): self.init(status: answer.status.code, body: answer.body, at: address)
        case .unreachable(let cause):
            self.init(
                .connectionFailed, "no node answers at \(node): \(cause)", hint: "start one with 'meshnode dev'")
        case .tls(let cause, _) where DroppedHandshake.isCause(of: cause):
            self.init(
                .connectionFailed, "\(node) closed the connection during the TLS handshake",
                hint: "check that the node is running with --tls-cert")
        case .tls(let cause, _):
            self.init(
                .tlsFailed, "the TLS handshake with \(node) failed: \(cause)",
                hint: "check the host name and the certificate file")
        case .silent: self.init(.connectionFailed, "the connection to \(node) has been silent for too long")
        case .broken(let cause): self.init(.connectionFailed, "the connection to \(node) failed: \(cause)")
        case .answerTooLarge: self.init(.tooLarge, "a response is too large")
        case .eventTooLarge: self.init(.tooLarge, "an event is too large")
        }
    }

    /// The error in a response, which may come from a proxy.
    init(status: UInt, body: [UInt8], at address: NodeAddress) {
        let json = (try? JSON.decode(ExactJSON.self, from: body))?["error"]
        // A proxy may answer with JSON too, but only a node says whether it has accepted the request.
        let error = 502...504 ~= status && json?["accepted"] == nil ? nil : json.map(AgentError.init(json:))
        let code = 502...504 ~= status ? "unavailable" : "http_\(status)"
        let message = "\(address.description) answered with the status \(status)"
        self = error ?? AgentError(code, message, hint: NodeAPI.hint(forStatusOfProxy: status) ?? "")
    }
}
