internal import AsyncHTTPClient
internal import Glibc
internal import NIOCore
internal import NIOPosix
internal import NIOSSL

/// Why a request to a node failed. The command line and the library each put it into their own words.
package enum NodeFailure: Error {
    /// The response has a status other than 2xx.
    case refused(NodeAPI.Answer)
    /// No connection came about, so nothing was sent.
    case unreachable(any Error)
    /// The TLS handshake failed, so nothing was sent.
    case tls(any Error, isUntrusted: Bool)
    /// The node has sent nothing for this long.
    case silent(Duration)
    /// The request may have had its effect.
    case broken(any Error)
    case answerTooLarge
    case eventTooLarge
}

extension NodeFailure {
    /// Classifies an error of the network.
    ///
    /// - Parameters:
    ///   - error: what NIO or the HTTP client threw.
    ///   - timeout: the limit that a timeout has exceeded.
    ///   - wasConnected: so much time has passed that a route which is gone now was there before.
    package init(_ error: any Error, timeout: Duration, wasConnected: Bool) {
        switch error {
        case let failure as NodeFailure: self = failure
        case let error as HTTPClientError where error == .deadlineExceeded || error == .readTimeout:
            self = .silent(timeout)
        case NIOSSLError.handshakeFailed, is NIOSSLExtraError:
            self = .tls(
                error, isUntrusted: error is NIOSSLExtraError || "\(error)".contains("CERTIFICATE_VERIFY_FAILED"))
        case is NIOTooManyBytesError: self = .answerTooLarge
        default:
            self = Self.precedesConnection(error, wasConnected: wasConnected) ? .unreachable(error) : .broken(error)
        }
    }

    private static func precedesConnection(_ error: any Error, wasConnected: Bool) -> Bool {
        switch error {
        case is NIOConnectionError, is SocketAddressError: true
        case let error as HTTPClientError:
            [.connectTimeout, .getConnectionFromPoolTimeout, .missingSocketPath].contains(error)
        case let error as ChannelError: if case .connectTimeout = error { true } else { false }
        case let error as IOError:
            [ENOENT, ENOTDIR, ECONNREFUSED, EACCES].contains(error.errnoCode)
                || !wasConnected && [EHOSTUNREACH, ENETUNREACH, ETIMEDOUT].contains(error.errnoCode)
        default: false
        }
    }
}
