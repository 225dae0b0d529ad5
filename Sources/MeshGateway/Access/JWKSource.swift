internal import AsyncHTTPClient
internal import Logging
internal import MeshAPI
internal import MeshCore

/// An issuer's public keys. They are read every minute, and when a token names a key that is not known.
actor JWKSource {
    private static let period = Duration.seconds(60)
    /// Between reads, however many unknown keys the tokens name.
    private static let pause = Duration.seconds(2)
    private static let timeout = Duration.seconds(3)
    private static let bytesMax = 256 << 10

    private let issuer: String
    /// Nil takes it from the issuer's metadata.
    private let location: String?
    private let logger: Logger
    /// Nil until the first read succeeds. A later failure keeps them.
    private var keys: [SigningKey]?
    private var reading: Task<Void, Never>?
    private var lastRead: ContinuousClock.Instant?
    private var lastError: String?

    init(issuer: String, location: String?, logger: Logger) {
        self.issuer = issuer
        self.location = location
        self.logger = logger
    }

    func run() async {
        repeat { await self.refresh() } while (try? await Task.sleep(for: Self.period)) != nil
    }

    func keys(id: String?, algorithm: String) async throws(MeshError) -> [SigningKey] {
        let fits = { (key: SigningKey) in
            key.algorithms.contains(algorithm) && (id == nil || key.id == nil || key.id == id)
        }
        if self.keys?.contains(where: fits) != true { await self.refresh() }
        guard let keys = self.keys else {
            throw MeshError(
                .unavailable, "this node has not yet read the keys of the JWT issuer", hint: "its log says why",
                retryAfter: Self.pause)
        }
        return keys.filter(fits)
    }

    /// Concurrent callers share one read.
    private func refresh() async {
        if self.reading == nil, self.lastRead.map({ .now - $0 >= Self.pause }) ?? true {
            self.reading = Task {
                do {
                    self.keys = try Self.keys(in: await self.read())
                    self.lastError = nil
                } catch {
                    if self.lastError != "\(error)" {
                        self.logger.warning(
                            "cannot read the JWKS",
                            metadata: ["from": "\(self.location ?? self.issuer)", "error": "\(error)"])
                    }
                    self.lastError = "\(error)"
                }
                self.reading = nil
                self.lastRead = .now
            }
        }
        await self.reading?.value
    }

    private func read() async throws -> JSONValue {
        if let path = self.location, !path.contains("://") {
            let bytes = try smallFile(at: path, bytesMax: Self.bytesMax)
            return (try? JSON.decode(JSONValue.self, from: bytes)) ?? .null
        }
        let url =
            if let location = self.location { location } else {
                try await Issuer(discovering: self.issuer, within: Self.timeout).endpoint("jwks_uri")
            }
        let (status, body) = try await Issuer.send(HTTPClientRequest(url: url), within: Self.timeout)
        guard status == 200 else { throw MeshError(.unavailable, "HTTP \(status)") }
        return body
    }

    /// Leaves out the keys that are not for signatures, or that cannot be used.
    private static func keys(in document: JSONValue) throws -> [SigningKey] {
        guard let list = document["keys"]?.array else {
            throw MeshError(.invalidArgument, "it is not a JSON object with the list 'keys'")
        }
        return list.compactMap(SigningKey.init)
    }
}
