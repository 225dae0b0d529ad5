/// Carries the requests of a `NodeAPI` in place of HTTP.
package protocol RequestCarrier: Sendable {
    /// Returns nil if the request must go over HTTP, and throws `NodeFailure` or `CancellationError`.
    func open(_ request: NodeAPI.Request, timeout: Duration) async throws -> NodeResponse?
}
