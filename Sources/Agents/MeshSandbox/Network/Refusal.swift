internal import NIOHTTP1

/// Why the proxy answers a request itself.
struct Refusal: Error {
    /// A clause, which follows the request's method and URL.
    let reason: String
    let status: HTTPResponseStatus

    init(_ reason: String, status: HTTPResponseStatus = .forbidden) {
        self.reason = reason
        self.status = status
    }

    func explanation(of request: String) -> String {
        "\(request) \(self.status.code < 500 ? "was refused" : "has failed"): \(self.reason)"
    }
}
