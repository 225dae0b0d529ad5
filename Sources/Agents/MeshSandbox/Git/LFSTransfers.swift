internal import MeshAPI
internal import MeshRuns
internal import NIOHTTP1
internal import Synchronization

/// The transfers that LFS servers have offered to one call, and the repositories that have answered it.
///
/// An offer's URL and headers may have credentials, and some servers repeat the rule's own there. So the proxy keeps the
/// offer, and the program gets a URL that stands for it.
final class LFSTransfers: Sendable {
    struct Offer: Sendable {
        let method: HTTPMethod
        let origin: Origin
        let target: RequestTarget
        let headers: HTTPHeaders
        /// The rule that has allowed the batch.
        let rule: NetworkRule
        /// Whether its URL or its headers have a secret that was sent with the batch.
        let repeatsSecret: Bool

        /// The rule for a ticket's transfer that no other rule allows.
        func storageRule() throws(Refusal) -> NetworkRule {
            let advice = "; correct the server's settings, or give the tool's network a rule for \(self.origin)"
            if self.repeatsSecret { throw Refusal("the server's offer would send the token to its storage" + advice) }
            if self.rule.origin.isSecure, !self.origin.isSecure {
                throw Refusal("the server has https, but has offered a storage without it" + advice)
            }
            return NetworkRule(storageAt: self.origin, of: self.rule)
        }
    }

    private struct State {
        var recent: [String: Offer] = [:]
        var older: [String: Offer] = [:]
        var repositories: Set<String> = []
    }

    /// It follows the server's path in the URLs that the program gets.
    static let segment = "meshnode-transfer"
    private static let methods: [String: HTTPMethod] = ["download": .GET, "upload": .PUT, "verify": .POST]
    private static let offerBytesMax = 16 << 10
    /// A call keeps at least so many of the latest offers, and at most twice as many.
    private static let offersMin = 2 * LFSBatch.objectsMax
    private static let repositoriesMax = 1_000
    private static let advertisements = ["upload", "receive"].map { "application/x-git-\($0)-pack-advertisement" }

    private let state = Mutex(State())

    /// Remembers the request's repository if the response is that of git's server.
    func note(_ response: HTTPResponseHead, to request: ProxyRequest) {
        guard response.status.code == 200, !request.isOfLFS, let repository = request.repository,
            let type = response.headers.first(name: "Content-Type"), Self.advertisements.contains(where: type.hasPrefix)
        else { return }
        self.state.withLock { state in
            if state.repositories.count >= Self.repositoriesMax { state.repositories = [] }
            state.repositories.insert(repository)
        }
    }

    func knowsRepository(of request: ProxyRequest) -> Bool {
        guard let repository = request.repository else { return false }
        return self.state.withLock { $0.repositories.contains(repository) }
    }

    /// Keeps one of the `actions` in the answer to a batch, and returns the URL that stands for it. Nil if it is invalid.
    func keep(
        _ action: JSONValue, named name: String, of object: String, for batch: ProxyRequest, by rule: NetworkRule,
        secrets: [String]
    ) -> String? {
        guard let method = Self.methods[name], action.json.utf8.count <= Self.offerBytesMax,
            let (origin, target) = Self.parts(of: action["href"]?.string ?? ""),
            let headers = Self.headers(in: action["header"]?.object ?? [:])
        else { return nil }
        let path = batch.target.segments.dropLast(2) + [Self.segment, name, object]
        let url = ([batch.origin.description] + path).joined(separator: "/")
        let texts = [target.decodedPath] + target.decodedParameters + headers.map { $0.value.lowercased() }
        let repeatsSecret = secrets.flatMap(Self.spellings).contains { secret in texts.contains { $0.contains(secret) }
        }
        let offer = Offer(
            method: method, origin: origin, target: target, headers: headers, rule: rule, repeatsSecret: repeatsSecret)
        self.state.withLock { state in
            if state.recent.count >= Self.offersMin { (state.older, state.recent) = (state.recent, [:]) }
            state.recent[url] = offer
        }
        return url
    }

    func offer(for request: ProxyRequest) throws(Refusal) -> Offer {
        let url = request.origin.description + request.target.text
        guard let offer = self.state.withLock({ $0.recent[url] ?? $0.older[url] }), offer.method == request.head.method
        else { throw Refusal("no batch of Git LFS has offered this transfer to this call") }
        return offer
    }

    /// In lowercase. Basic encodes a secret after a user's name, whose length leads to one of three spellings.
    private static func spellings(of secret: String) -> [String] {
        let encoded = (0..<3).map { (offset: Int) -> String in
            let bytes = [UInt8](repeating: 0, count: offset) + Array(secret.utf8)
            // The characters at both ends also have bits of the neighboring bytes.
            return String(Base64.encode(bytes).prefix(bytes.count * 8 / 6).dropFirst((offset * 8 + 5) / 6))
        }
        return ([secret] + encoded).filter { !$0.isEmpty }.map { $0.lowercased() }
    }

    private static func parts(of url: String) -> (Origin, RequestTarget)? {
        let parts = url.split(separator: "://", maxSplits: 1)
        guard parts.count == 2, ["http", "https"].contains(parts[0]) else { return nil }
        let authority = parts[1].prefix { $0 != "/" }
        guard let origin = Origin(isSecure: parts[0] == "https", authority: authority),
            let target = try? RequestTarget(String(parts[1][authority.endIndex...]))
        else { return nil }
        return (origin, target)
    }

    private static func headers(in given: JSONObject) -> HTTPHeaders? {
        var headers = HTTPHeaders()
        for (name, value) in given where !ForwardedHeaders.isReserved(name) {
            guard name.isIdentifier(bytesMax: 128, punctuation: "-_."), let text = value.string,
                text.utf8.allSatisfy({ 0x20..<0x7F ~= $0 })
            else { return nil }
            headers.add(name: name, value: text)
        }
        return headers
    }
}
