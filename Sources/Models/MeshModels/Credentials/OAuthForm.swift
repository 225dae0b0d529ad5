package import AsyncHTTPClient
internal import FoundationEssentials
package import MeshAPI
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// The parameters that a client sends to an authorization server (RFC 6749), for the sign-in and for access tokens.
package struct OAuthForm: Sendable {
    /// The body of a request, or the query of a URL.
    package let text: String

    /// Keeps the order of the fields.
    package init(ordered fields: [(String, String)]) {
        self.text = fields.map { Self.encoded($0.0, $0.1) }.joined(separator: "&")
    }

    /// Sorts the fields, and leaves out those that are nil.
    package init(_ fields: [String: String?]) {
        let encoded: [String] = fields.compactMap { name, value in value.map { Self.encoded(name, $0) } }
        self.text = encoded.sorted().joined(separator: "&")
    }

    /// - Parameter basic: the client's id and secret, joined by a colon. Nil if the form has them.
    package func request(to url: String, basic: String?) -> HTTPClientRequest {
        var request = HTTPClientRequest(url: url)
        request.method = .POST
        request.headers = [
            "Content-Type": "application/x-www-form-urlencoded", "Accept": "application/json", "User-Agent": "meshnode",
        ]
        if let basic {
            request.headers.add(name: "Authorization", value: "Basic " + Data(basic.utf8).base64EncodedString())
        }
        request.body = .bytes(ByteBuffer(string: self.text))
        return request
    }

    /// The credentials for `request(to:basic:)`, encoded as section 2.3.1 requires.
    package static func basic(id: String, secret: String) -> String {
        percentEncoded(id) + ":" + percentEncoded(secret)
    }

    /// Why the server has refused a form (section 5.2), or an empty text. It may repeat the secret.
    package static func reason(in body: JSONValue) -> String {
        [body["error"], body["error_description"]].compactMap { $0?.string }.joined(separator: ": ")
    }

    private static func encoded(_ name: String, _ value: String) -> String {
        percentEncoded(name) + "=" + percentEncoded(value)
    }
}
