internal import FoundationEssentials
public import MeshAPI

/// An HTTP or HTTPS URL without credentials.
public struct Endpoint: Sendable, Decodable, CustomStringConvertible {
    private static let secretParameters: Set = [
        "key", "apikey", "api_key", "api-key", "token", "access_token", "secret", "password", "subscription-key",
    ]

    /// Longer words that paths of APIs have, and that are no credentials.
    private static let publicSegments: Set<Substring> = [
        ".well-known", "a2a", "agent-card.json", "completions", "deployments", "embeddings", "messages", "oauth2",
        "responses", "services", "v1beta", "webhooks",
    ]

    private let origin: String
    private var path: String
    private var query: String?
    let host: String

    /// Errors do not repeat the text, which may hold a secret.
    public init(_ text: String) throws(AgentError) {
        guard let parts = URLComponents(string: text), let scheme = parts.scheme?.lowercased(),
            ["http", "https"].contains(scheme), let host = parts.encodedHost, !host.isEmpty,
            (1...65535).contains(parts.port ?? 80), parts.rangeOfPort == nil || parts.port != nil
        else {
            throw AgentError(.invalidURL, "not an HTTP or HTTPS URL", hint: "write it like http://127.0.0.1:8080/v1")
        }
        let hasSecret = parts.queryItems?.contains { Self.secretParameters.contains($0.name.lowercased()) } == true
        guard parts.percentEncodedUser == nil, parts.percentEncodedPassword == nil, !hasSecret else {
            throw AgentError(.invalidURL, "the URL must not contain credentials", hint: APIKey.Source.hint)
        }
        self.origin = "\(scheme)://\(host)" + (parts.port.map { ":\($0)" } ?? "")
        self.path = parts.percentEncodedPath
        self.query = parts.percentEncodedQuery
        self.host = host.lowercased()
    }

    public init(from decoder: any Decoder) throws {
        try self.init(decoder.singleValueContainer().decode(String.self))
    }

    /// For messages. Any query, and any segment of the path but a short word, may be a credential and is left out.
    public var description: String { self.origin + self.shownPath }

    /// The URL without its query.
    package var location: String { self.origin + self.path }

    /// What looks like a credential in the path and the query.
    package var credentials: [String] { Credentials.found(inURL: self.url) }

    /// What `description` leaves out, as a server would quote it.
    package var hiddenParts: [String] { (self.shownPath == self.path ? [] : [self.path]) + [self.query ?? ""] }

    private var shownPath: String {
        self.path.split(separator: "/", omittingEmptySubsequences: false).map { segment in
            let isVersion = segment.hasPrefix("v") && segment.count <= 3 && segment.dropFirst().allSatisfy(\.isNumber)
            let isWord = segment.count < Credentials.bytesMin && segment.allSatisfy(\.isLowercase)
            return isVersion || isWord || Self.publicSegments.contains(segment) ? segment : "…"
        }.joined(separator: "/")
    }

    public var url: String { self.location + (self.query.map { "?\($0)" } ?? "") }
    /// The path without a trailing slash.
    var directory: String { self.path.hasSuffix("/") ? String(self.path.dropLast()) : self.path }

    /// `path` is percent-encoded, and begins with a slash.
    public func appending(_ path: String) -> Endpoint { self.replacingPath(self.directory + path) }

    var withoutQuery: Endpoint {
        var copy = self
        copy.query = nil
        return copy
    }

    /// The URL of a metadata document about this one: its path follows the well-known name (RFC 8414, 3.1).
    package func wellKnown(_ name: String) -> Endpoint { self.replacingPath("/.well-known/\(name)\(self.directory)") }

    package func replacingPath(_ path: String) -> Endpoint {
        var copy = self
        copy.path = path
        return copy
    }
}
