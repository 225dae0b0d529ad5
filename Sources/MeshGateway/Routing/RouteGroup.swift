package import HTTPTypes
package import HummingbirdCore

/// Routes that belong together. A group is one file, and one entry in the list that `HTTPGateway` is given.
///
/// ```swift
/// struct GreetingRoutes: RouteGroup {
///     func register(in routes: inout Routes) {
///         routes.add(.get, "/v1/greetings/{name}", label: "greetings", query: ["language"]) { request in
///             .json(["text": "Hello, \(request["name"])"])
///         }
///     }
/// }
/// ```
public protocol RouteGroup: Sendable {
    /// Whether the routes are about this node, and need nothing of its mesh. Others answer 503 until it has joined.
    var servesWhileJoining: Bool { get }

    func register(in routes: inout Routes)
}

extension RouteGroup {
    public var servesWhileJoining: Bool { false }
}

/// The routes of a gateway, in the order in which they were added.
public struct Routes {
    private(set) var all: [Route] = []
    package var dialects: [any Dialect] = []

    mutating func add(_ group: any RouteGroup) {
        let first = self.all.count
        group.register(in: &self)
        guard group.servesWhileJoining else { return }
        for index in first..<self.all.count { self.all[index].options.insert(.whileJoining) }
    }

    /// Adds a route. A `GET` route also answers `HEAD`. The handler gets only authorized requests, and may throw a
    /// `MeshError` or an `HTTPFailure`. For server-sent events it returns `Response.eventStream`.
    ///
    /// - Parameters:
    ///   - path: `{name}` matches one segment, and a final `**` matches the rest. Routes with the same prefix must
    ///     use the same parameter names.
    ///   - label: the value of `route` in the HTTP metrics.
    ///   - query: the query parameters that the route accepts; any other gets 400.
    package mutating func add(
        _ method: HTTPRequest.Method, _ path: String, label: String, teams: Route.Teams = .closed,
        access: Route.Access = .admin,
        query: [String] = [], options: Route.Options = [],
        handler: @escaping @Sendable (RoutedRequest) async throws -> Response
    ) {
        self.all.append(
            Route(
                method: method, path: path, label: label, teams: teams, access: access, query: query, options: options,
                handler: handler))
    }
}

/// One method on one path; see `Routes.add`.
package struct Route: Sendable {
    package struct Options: OptionSet {
        /// The body is read, up to `Limits.bodyBytesMax`, before the handler is called.
        package static let body = Options(rawValue: 1)
        /// The handler runs to its end even if the caller hangs up. By default its task is cancelled.
        package static let uninterrupted = Options(rawValue: 2)
        /// The request does not count against its caller's rates, since the requests that it carries do.
        package static let uncounted = Options(rawValue: 4)
        /// A WebSocket may open without a credential. The handler must get one before it serves anything.
        package static let tokenInFrame = Options(rawValue: 8)
        /// The handler reads the body itself, from `RoutedRequest.upload`, and sets its own limit.
        package static let upload = Options(rawValue: 128)
        /// Like `body`, up to `Limits.largeBodyBytesMax`.
        package static let largeBody = Options(rawValue: 64)
        /// The query is for the page that the route serves, and may have any parameters.
        package static let unreadQuery = Options(rawValue: 16)
        /// See `RouteGroup.servesWhileJoining`.
        package static let whileJoining = Options(rawValue: 32)

        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }
    }

    /// The callers that may use a route.
    package enum Access {
        /// No credentials are needed.
        case anyone
        /// Reading: every role but the approver.
        case read
        /// Reading the state of the mesh: observers and admins.
        case observe
        /// Answering questions: approvers, invokers, workers and admins. With `GET`, observers too.
        case answer
        /// Starting and canceling runs: invokers, workers and admins.
        case invoke
        /// Serving agents, and using actors and shared state: workers and admins.
        case work
        case admin
    }

    var method: HTTPRequest.Method
    var path: String
    var label: String
    var teams: Teams
    var access: Access
    var query: [String]
    var options: Options
    var handler: @Sendable (RoutedRequest) async throws -> Response
}
