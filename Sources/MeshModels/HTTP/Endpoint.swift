internal import FoundationEssentials
public import MeshAPI

/// An HTTP or HTTPS URL without credentials.
public struct Endpoint: Sendable, Decodable, CustomStringConvertible {
    private static let secretParameters: Set = [
        "key", "apikey", "api_key", "api-key", "token", "access_token", "secret", "password", "subscription-key",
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

    /// The URL without its query, for messages.
    public var description: String { self.origin + self.path }

    public var url: String { self.description + (self.query.map { "?\($0)" } ?? "") }
    /// The path without a trailing slash.
    var directory: String { self.path.hasSuffix("/") ? String(self.path.dropLast()) : self.path }

    /// `path` is percent-encoded, and begins with a slash.
    public func appending(_ path: String) -> Endpoint { self.replacingPath(self.directory + path) }

    var withoutQuery: Endpoint {
        var copy = self
        copy.query = nil
        return copy
    }

    func replacingPath(_ path: String) -> Endpoint {
        var copy = self
        copy.path = path
        return copy
    }
}
