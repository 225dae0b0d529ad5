package import AsyncHTTPClient
internal import NIOCore
package import NIOSSL

/// Checks that a server's certificate has the host name that the client asked for (RFC 9525).
///
/// NIOSSL also accepts a certificate for the IP address that the name has resolved to. An attacker who forges a DNS
/// answer could then get the requests, with a valid certificate for the attacker's own address.
package enum ServerName {
    package static func matches(_ host: String, _ name: _SubjectAlternativeName) -> Bool {
        guard name.nameType == .dnsName, name.contents.allSatisfy({ $0 < 0x80 }) else { return false }
        let text = String(decoding: name.contents, as: UTF8.self).lowercased()
        let host = host.dropLast(host.hasSuffix(".") ? 1 : 0).lowercased()
        let domain = host.drop { $0 != "." }
        return text == host || (!domain.isEmpty && text == "*" + domain)
    }

    /// Completes the check of NIOSSL. `host` is nil if the client asked for an IP address.
    static func check(_ certificate: NIOSSLCertificate, for host: @autoclosure () throws -> String?) throws {
        let names = certificate._subjectAlternativeNames()
        // If the certificate has no address, NIOSSL has accepted it for its name.
        guard names.contains(where: { $0.nameType == .ipAddress }), let host = try host() else { return }
        guard names.contains(where: { self.matches(host, $0) }) else { throw NIOSSLExtraError.failedToValidateHostname }
    }

    /// Makes the check on each new connection of a client, before a request is sent.
    package static func require(in configuration: inout HTTPClient.Configuration) {
        // The pool does not expect a refused connection to close while it retries, or to send HTTP/2 frames.
        configuration.httpVersion = .http1Only
        configuration.connectionPool.retryConnectionEstablishment = false
        configuration.http1_1ConnectionDebugInitializer = { channel in
            let result = channel.eventLoop.makeCompletedFuture {
                guard let tls = try? channel.pipeline.syncOperations.handler(type: NIOSSLHandler.self) else { return }
                guard let certificate = tls.peerCertificate else { throw NIOSSLError.noCertificateToValidate }
                try self.check(certificate, for: self.expectedHost(of: tls))
            }
            result.whenFailure { _ in channel.close(promise: nil) }
            return result
        }
    }

    /// Neither library says which host a connection is for. If NIOSSL renames these fields, the check fails.
    private static func expectedHost(of handler: NIOSSLHandler) throws -> String? {
        guard let field = Mirror(reflecting: handler).superclassMirror?.descendant("connection", "expectedHostname"),
            type(of: field) == String?.self
        else { throw NIOSSLExtraError.failedToValidateHostname }
        return field as? String
    }
}
