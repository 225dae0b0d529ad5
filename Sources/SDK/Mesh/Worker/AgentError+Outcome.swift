internal import FoundationEssentials
internal import MeshAPI
internal import MeshRuns
internal import NIOCore

extension AgentError {
    /// After a timeout or a lost connection the request may have arrived, which `details.outcome` tells a retry.
    init(thrownInStep error: any Error) {
        self.init(thrown: error)
        guard Self.leavesOutcomeUnknown(error) else { return }
        self.exactDetails = .object((self.exactDetails?.object ?? [:]).merging(["outcome": "unknown"]) { $1 })
    }

    private static func leavesOutcomeUnknown(_ error: any Error) -> Bool {
        let codes = [POSIXError.ETIMEDOUT, POSIXError.ECONNRESET, POSIXError.ECONNABORTED, POSIXError.EPIPE]
        switch error {
        case let error as AgentError: return error.has(.stepTimeout) || error.has(.timeout)
        case let error as POSIXError: return codes.contains(error.code)
        // The same codes as numbers, since this module may not import the C library.
        case let error as IOError: return [110, 104, 103, 32].contains(error.errnoCode)
        case let error as ChannelError: return [.eof, .ioOnClosedChannel, .inputClosed, .outputClosed].contains(error)
        default:
            // This module does not link URLSession or AsyncHTTPClient. These are `timedOut` and `networkConnectionLost`.
            if error._domain == "NSURLErrorDomain" { return [-1_001, -1_005].contains(error._code) }
            let cases = ["readTimeout", "writeTimeout", "deadlineExceeded", "remoteConnectionClosed"]
            return cases.contains { "\(error)" == "HTTPClientError.\($0)" } || "\(type(of: error))".contains("Timeout")
        }
    }
}
