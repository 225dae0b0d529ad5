internal import NIOSSL

/// A connection that the server has closed during the TLS handshake, as a busy or restarting load balancer does.
///
/// No request has been sent on it, so any request may be repeated. A certificate that is refused is a different error.
package enum DroppedHandshake {
    private static let pauses = [Duration.milliseconds(50), .milliseconds(250)]

    package static func isCause(of error: any Error) -> Bool {
        switch error {
        case NIOSSLError.handshakeFailed(.sslError(let causes)):
            causes.contains(.eofDuringHandshake) || causes.contains(.eofDuringAdditionalCertficiateChainValidation)
        case NIOSSLError.handshakeFailed(.zeroReturn): true
        default: false
        }
    }

    /// Sends the request again after a dropped handshake, twice at most.
    package static func retrying<Response>(_ send: () async throws -> Response) async throws -> Response {
        for pause in Self.pauses {
            do { return try await send() } catch let error where Self.isCause(of: error) {
                try await Task.sleep(for: pause)
            }
        }
        return try await send()
    }
}
