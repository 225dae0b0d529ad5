internal import MeshAPI
package import MeshModels
package import NIOHTTP1

extension HTTPHeaders {
    /// How long a server that has turned a request away for now asks its client to wait. GitHub does that with 403.
    package func askedPause(at status: UInt) -> Duration? {
        guard [403, 429, 503].contains(status) else { return nil }
        if let pause = self.retryAfter(isLimited: false) { return pause }
        // A gateway adds these headers to any answer, also to the failure of a request that was executed.
        guard status != 503, self.first(name: "x-ratelimit-remaining") == "0",
            let reset = self.first(name: "x-ratelimit-reset").flatMap({ UInt32($0) })
        else { return nil }
        // It counts seconds, since 1970 for some servers and from now for others.
        let now = reset > 1_000_000_000 ? Int(wallClock() / 1_000) : 0
        return .seconds(Swift.max(0, Int(reset) - now))
    }

    /// Whether a response with this status is about the request's credential.
    package func refusesCredential(at status: UInt) -> Bool {
        status == 401 || status == 403 && self.askedPause(at: status) == nil
    }
}

extension RequestHeaders {
    /// Names the credential among the headers, for a person. Nil if they have none.
    package var credential: String? {
        if let secret = self.secrets.first { return secret.description }
        let found = self.values.filter { name, value in
            Credentials.isName(name) || !Credentials.found(inHeader: value, named: name).isEmpty
        }
        return found.keys.min().map { "the credential in the header \($0)" }
    }
}
