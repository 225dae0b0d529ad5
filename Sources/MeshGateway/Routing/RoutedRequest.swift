package import HTTPTypes
internal import MeshAPI
package import MeshCore
package import MeshEngine
package import MeshJournal
internal import MeshPlacement
internal import MeshSupport

extension HTTPField.Name {
    static let messageID = Self("Meshnode-Message-Id") ?? .eTag
    static let position = Self("Meshnode-Position") ?? .eTag
    static let deadline = Self("Meshnode-Deadline-Ms") ?? .eTag
    static let waitLimit = Self("Meshnode-Patience-Ms") ?? .eTag
    static let delivery = Self("Meshnode-Delivery") ?? .eTag
    static let exact = Self("Meshnode-Exact") ?? .eTag
    static let sender = Self("Meshnode-Sender") ?? .eTag
    static let delay = Self("Meshnode-Delay-Ms") ?? .eTag
    static let priority = Self("Meshnode-Priority") ?? .eTag
    static let batch = Self("Meshnode-Batch") ?? .eTag
    static let idempotencyKey = Self("Idempotency-Key") ?? .eTag
    static let traceParent = Self("traceparent") ?? .eTag
    static let forwardedProto = Self("X-Forwarded-Proto") ?? .eTag
    static let lastEventID = Self("Last-Event-ID") ?? .eTag
}

/// A request whose route is known and whose body, if the route takes one, has been read.
package struct RoutedRequest: Sendable {
    static let headerValueBytesMax = 128
    static let deadlineMax: Int64 = 3_600_000
    /// A year: of a message that nobody waits for.
    static let waitMax: Int64 = 366 * 86_400_000

    private static let noPolicy = AccessPolicy()

    private let parameters: [String: String]
    package var headers: HTTPFields
    package var query: [String: Substring]
    /// All values of each parameter, in order. `query` has the last.
    var repeated: [String: [String]] = [:]
    package var body: [UInt8] = []
    var credential = Credential.admin
    /// The one of the credential's callers as which the request is being tried.
    var acting: Caller?
    var policy = RoutedRequest.noPolicy
    var makeBaseURL: @Sendable () -> String = { "http://localhost" }
    /// Nil for a request that did not come over a connection.
    var connection: Connection?
    /// Set for a request that came in a frame of a client's connection.
    var frame: FrameExchange?
    /// The `Host` header.
    var authority: String?
    /// Returns the next piece of the body, or nil at its end. See `Route.Options.upload`.
    var upload: @Sendable () async throws -> [UInt8]? = { nil }

    /// Unknown parameters are refused: a filter that is spelled wrong must not answer with everything.
    init(parameters: [String: String], headers: HTTPFields, query: String?, accepted: [String]) throws(MeshError) {
        self.parameters = parameters
        self.headers = headers
        self.query = [:]
        for pair in (query ?? "").split(separator: "&") {
            let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard let name = percentDecoded(parts[0]), accepted.contains(name) else {
                let known =
                    accepted.isEmpty
                    ? "this route takes no query parameters" : "this route takes \(accepted.joined(separator: ", "))"
                throw MeshError(.invalidArgument, "unknown query parameter '\(parts[0].prefix(64))'", hint: known)
            }
            guard let value = percentDecoded(parts.count > 1 ? parts[1].replacing("+", with: " ") : "") else {
                throw MeshError(.invalidArgument, "the query parameter '\(name)' is not percent-encoded UTF-8")
            }
            self.query[name] = value[...]
            self.repeated[name, default: []].append(value)
        }
    }

    package var caller: Caller { self.acting ?? self.credential.caller }
    /// The node's URL, without a path, as this request's client reaches it.
    package var origin: String { self.makeBaseURL() }

    /// The decoded path segment that `{name}` matched. `**` gives the rest of the path, still percent-encoded.
    package subscript(name: String) -> String {
        guard let value = self.parameters[name] else { preconditionFailure("the route has no parameter \(name)") }
        return value
    }

    /// The service as this request's caller may use it. It continues the request's trace.
    package func agents(_ engine: Engine) -> AgentService {
        var service = engine.service(for: self.caller)
        service.trace = self.trace
        return service
    }

    /// Like `agents`, with the sessions and the memory of the caller that the parameter `owner` names.
    func owned(_ engine: Engine, admitsWorkers: Bool = false) throws(AccessError) -> AgentService {
        try self.agents(engine).viewing(self.query["owner"].map(String.init), admitsWorkers: admitsWorkers)
    }

    func prefix() throws(MeshError) -> String {
        let prefix = self.query["prefix"] ?? ""
        guard prefix.utf8.count <= ActorPath.bytesMax else {
            throw MeshError(.invalidArgument, "a prefix has at most \(ActorPath.bytesMax) bytes")
        }
        return String(prefix)
    }

    /// A query parameter that is `true` or `false`; false if it is missing.
    package func flag(_ name: String) throws(MeshError) -> Bool {
        switch self.query[name] {
        case nil, "false": return false
        case "true": return true
        case .some: throw MeshError(.invalidArgument, "\(name) must be true or false")
        }
    }

    /// A header that holds milliseconds from now.
    func duration(_ name: HTTPField.Name, max: Int64) throws(MeshError) -> Duration? {
        guard let text = self.headers[name] else { return nil }
        guard let milliseconds = Int64(text), 1...max ~= milliseconds else {
            throw MeshError(.invalidArgument, "\(name.rawName) must be a whole number from 1 to \(max)")
        }
        return .milliseconds(milliseconds)
    }

    /// The `Content-Type` in lower case, without parameters; empty if there is none.
    var mediaType: String {
        (self.headers[.contentType] ?? "").prefix { $0 != ";" && $0 != " " && $0 != "\t" }.lowercased()
    }

    /// The header's specification wants a quoted string, and most clients send a bare one. Both name the same key.
    func idempotencyKey() throws(MeshError) -> String? {
        guard let text = try self.text(.idempotencyKey) else { return nil }
        guard text.count > 2, text.hasPrefix("\""), text.hasSuffix("\"") else { return text }
        return (try? JSON.decode(String.self, from: text.utf8)) ?? text
    }

    /// A header that holds one short printable text.
    func text(_ name: HTTPField.Name) throws(MeshError) -> String? {
        guard let text = self.headers[name] else { return nil }
        guard 1...Self.headerValueBytesMax ~= text.utf8.count, text.utf8.allSatisfy({ 0x20..<0x7F ~= $0 }) else {
            throw MeshError(
                .invalidArgument,
                "\(name.rawName) must have 1 to \(Self.headerValueBytesMax) printable ASCII characters")
        }
        return text
    }

    func value(_ name: String) -> String? { self.query[name].map(String.init) }

    func number(_ name: String, in range: ClosedRange<Int>) throws(MeshError) -> Int? {
        guard let text = self.query[name] else { return nil }
        guard let number = Int(text), range.contains(number) else {
            throw MeshError(.invalidArgument, "\(name) must be from \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    func json<Body: Decodable>(like example: String) throws(MeshError) -> Body {
        do { return try JSON.decode(from: self.body) } catch {
            throw MeshError(.invalidArgument, "the body is not the expected JSON in UTF-8", hint: "send \(example)")
        }
    }

    /// Other values of `Content-Encoding` are ignored, because some clients put the character set there.
    func checkIsUncompressed() throws {
        let known: Set<String> = ["gzip", "x-gzip", "deflate", "br", "zstd", "compress", "x-compress", "snappy", "lz4"]
        let coding = self.headers[.contentEncoding] ?? ""
        let names = coding.lowercased().split(whereSeparator: { $0 == "," || $0.isWhitespace })
        guard names.contains(where: { known.contains(String($0)) }) else { return }
        throw HTTPFailure(
            .unsupportedMediaType, "unsupported_encoding",
            "the Content-Encoding '\(coding.prefix(64))' is not supported",
            hint: "send the body uncompressed", headers: [.acceptEncoding: "identity"])
    }

    /// Kinds have separate sets of names. Without `kind`, a request is about actors.
    var kind: String { self.query["kind"].map(String.init) ?? ActorDefinition.actorKind }
}
