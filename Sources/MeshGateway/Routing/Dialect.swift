package import HummingbirdCore

/// How the clients of another protocol spell requests and expect errors. It also applies where no route has matched.
package protocol Dialect: Sendable {
    func covers(_ path: String) -> Bool
    func normalized(_ request: Request) -> Request
    /// A refusal comes before the body is read. `body` reads it now, if it is small.
    func response(to failure: HTTPFailure, for request: Request, at path: String, body: () async -> [UInt8]?) async
        -> Response
}
