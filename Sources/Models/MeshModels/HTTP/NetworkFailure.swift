internal import AsyncHTTPClient
internal import Glibc
internal import MeshClient
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

/// An error of the HTTP client, in words for an operator.
public struct NetworkFailure: Error, CustomStringConvertible {
    public enum Kind: Sendable { case refused, unknownHost, timeout, droppedHandshake, tls, closed, forbidden, other }

    public let kind: Kind
    public let message: String
    public let hint: String

    public var description: String { "\(self.message); \(self.hint)" }

    /// The server may have received the request.
    package var mayHaveArrived: Bool { self.kind == .closed || self.kind == .other }

    /// With this status, a gateway says that it has passed the request on and has got no answer.
    package static func isUnanswered(status: UInt) -> Bool { [502, 504, 520, 524].contains(status) }

    init(_ kind: Kind, _ message: String, hint: String) {
        self.kind = kind
        self.message = message
        self.hint = hint
    }

    public init(_ error: any Error, hiding key: APIKey?) {
        if let explained = error as? NetworkFailure {
            self = explained
            return
        }
        let attempts = (error as? NIOConnectionError)?.connectionErrors.map(\.error) ?? [error]
        let codes = attempts.compactMap { ($0 as? IOError)?.errnoCode }
        let client = error as? HTTPClientError
        let detail = excerpt(of: "\(attempts.first ?? error)".utf8, hiding: key)
        let isTLS = String(reflecting: type(of: error)).hasPrefix("NIOSSL")
        var isConnectTimeout = client == .connectTimeout || client == .tlsHandshakeTimeout
        if case ChannelError.connectTimeout = error { isConnectTimeout = true }

        (self.kind, self.message, self.hint) =
            if attempts.isEmpty {
                (.unknownHost, "the host name does not resolve", "check the URL, and this node's DNS")
            } else if codes.contains(ECONNREFUSED) {
                (.refused, "connection refused", "start the server, or correct the URL")
            } else if isConnectTimeout {
                (.timeout, "connecting timed out", "check the URL, and that this node can reach it")
            } else if client == .getConnectionFromPoolTimeout {
                (
                    .timeout, "no connection became available",
                    "lower max_concurrency, or allow the node more connections"
                )
            } else if DroppedHandshake.isCause(of: error) {
                (
                    .droppedHandshake, "the server closed the connection during the TLS handshake",
                    "check the server's load, and that it speaks HTTPS for this host name"
                )
            } else if client == .remoteConnectionClosed || error as? HTTPParserError == .invalidEOFState
                || codes.contains(ECONNRESET) || codes.contains(EPIPE) || (isTLS && detail == "uncleanShutdown")
            {
                (.closed, "the connection closed before the response was complete", "check the server's log")
            } else if isTLS, detail.contains("failedToValidateHostname") {
                (.tls, "the server's TLS certificate is for another host", "use a name that the certificate has")
            } else if isTLS, detail.contains("CERTIFICATE_VERIFY_FAILED") {
                (
                    .tls, "the server's certificate is expired or not trusted",
                    "renew it, or add its issuer to this node's CA certificates or to SSL_CERT_FILE"
                )
            } else if isTLS {
                (
                    .tls, "TLS failed: \(detail)",
                    "check that the server speaks HTTPS, with a certificate that this node trusts"
                )
            } else {
                (.other, "the request failed: \(detail)", "check the URL and the server")
            }
    }
}
