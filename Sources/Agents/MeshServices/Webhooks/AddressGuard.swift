package import AsyncHTTPClient
internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshJournal
internal import MeshModels
internal import MeshRuns
internal import NIOCore
internal import NIOHTTP1

/// Keeps requests to URLs that a model or a caller has chosen away from private and link-local addresses.
package struct AddressGuard: Sendable {
    package struct Answer: Sendable {
        package var status: Int
        package var contentType: String
        /// Its start.
        package var body: [UInt8]
        /// That of the whole body, if the server has named it.
        package var length: Int?
    }

    private static let redirectsMax = 5

    private let networks: [IPNetwork]
    private let names: Set<String>

    /// `allowed` lists the host names, addresses and CIDR blocks that may be reached although they are not public.
    package init(allowing allowed: [String] = [], loopback: Bool = false) {
        self.networks = allowed.compactMap(IPNetwork.init) + (loopback ? IPNetwork.loopback : [])
        self.names = Set(allowed.filter { IPNetwork($0) == nil }.map { $0.lowercased() })
    }

    /// It allows the host of this URL at any address.
    package init(allowingHostOf url: String) throws { self.init(allowing: [try Self.parse(url).host]) }

    /// Whether `host` may be reached at one of its numeric addresses.
    package func allows(_ address: String, of host: String) -> Bool {
        guard let parsed = IPNetwork(address) else { return false }
        return parsed.isPublic || self.names.contains(host) || self.networks.contains { $0.contains(parsed.bytes) }
    }

    /// Sends a request, and follows the redirects of a GET, each with its own check. The caller sets the deadline.
    package func send(_ request: HTTPClientRequest, bodyBytesMax: Int) async throws -> Answer {
        var request = request
        for _ in 0...Self.redirectsMax {
            let (answer, location) = try await self.exchange(request, bodyBytesMax: bodyBytesMax)
            guard request.method == .GET, [301, 302, 303, 307, 308].contains(answer.status), let location,
                let old = URL(string: request.url), let new = URL(string: location, relativeTo: old)?.absoluteURL
            else { return answer }
            // Headers may hold credentials.
            if (new.scheme, new.host, new.port) != (old.scheme, old.host, old.port) { request.headers = [:] }
            request.url = new.absoluteString
        }
        throw AgentError(.toolFailed, "the server redirected more than \(Self.redirectsMax) times")
    }

    /// Throws unless the URL may be reached. Returns the address to connect to, or nil if the proxy may choose it.
    func resolve(_ text: String) async throws -> (url: String, host: String, address: String?) {
        let (url, host) = try Self.parse(text)
        let hasProxy = NetworkSettings.current.proxy(for: url) != nil
        // Every address of such a name is allowed, and in a closed network only the proxy can resolve it.
        if hasProxy, self.names.contains(host) { return (url, host, nil) }
        let addresses = try await BlockingWork.run { _ in Self.resolve(host) }
        // IPv4 comes first, since a node often has no route for IPv6.
        guard let address = addresses.first(where: { !$0.contains(":") }) ?? addresses.first else {
            throw AgentError(
                .toolUnavailable, "the host name \(host) does not resolve",
                hint: hasProxy ? "the node checks a host's address itself, unless allowed_hosts names the host" : "")
        }
        guard addresses.allSatisfy({ self.allows($0, of: host) }) else {
            throw AgentError(
                .addressRefused, "\(host) is not a public address", hint: "only allowed_hosts can permit it")
        }
        return (url, host, address)
    }

    private func exchange(_ original: HTTPClientRequest, bodyBytesMax: Int) async throws -> (Answer, location: String?)
    {
        let (url, host, address) = try await self.resolve(original.url)
        // The connection goes to the address that was checked, whatever the name resolves to by then or at a proxy.
        var configuration = HTTPClient.Configuration(redirectConfiguration: .disallow)
        configuration.dnsOverride[host] = address
        configuration.connectionPool.retryConnectionEstablishment = false
        let client = OutboundClient(configuration)
        var request = original
        request.url = url
        if !request.headers.contains(name: "User-Agent") { request.headers.add(name: "User-Agent", value: "meshnode") }
        do {
            let response = try await client.execute(request, deadline: .distantFuture)
            let answer = Answer(
                status: Int(response.status.code), contentType: response.headers.first(name: "Content-Type") ?? "",
                body: try await response.body.first(bytes: bodyBytesMax),
                length: response.headers.first(name: "Content-Length").flatMap { Int($0) })
            await client.shutdown()
            return (answer, response.headers.first(name: "Location"))
        } catch {
            await client.shutdown()
            try Task.checkCancellation()
            let failure = NetworkFailure(error, hiding: nil)
            throw AgentError(.toolUnavailable, "\(host): \(failure.message)", hint: failure.hint)
                .withUnknownOutcome(if: request.method != .GET && failure.mayHaveArrived)
        }
    }

    /// The URL is put together again from its parts, so that the HTTP client cannot read another host from it.
    static func parse(_ text: String) throws(AgentError) -> (url: String, host: String) {
        let invalid = AgentError(.invalidURL, "'\(text.prefix(200))' is not an HTTP or HTTPS URL without credentials")
        guard let parts = URLComponents(string: text), let scheme = parts.scheme?.lowercased(),
            ["http", "https"].contains(scheme), let written = parts.encodedHost?.lowercased(),
            parts.percentEncodedUser == nil, (1...65_535).contains(parts.port ?? 80)
        else { throw invalid }
        let host = written.hasPrefix("[") ? String(written.dropFirst().dropLast()) : written
        guard host.isIdentifier(bytesMax: 253, punctuation: ".-_") || host.contains(":") && IPNetwork(host) != nil
        else {
            throw invalid
        }
        let port = parts.port.map { ":\($0)" } ?? ""
        let query = parts.percentEncodedQuery.map { "?\($0)" } ?? ""
        return ("\(scheme)://\(written)\(port)\(parts.percentEncodedPath)\(query)", host)
    }

    private static func resolve(_ host: String) -> [String] {
        // The list belongs to this function until it is freed, and `getnameinfo` gets the buffer's size.
        var list: UnsafeMutablePointer<addrinfo>? = nil
        guard unsafe getaddrinfo(host, nil, nil, &list) == 0 else { return [] }
        defer { unsafe freeaddrinfo(list) }
        var addresses: [String] = []
        var next = unsafe list
        while let entry = unsafe next?.pointee {
            var text = [CChar](repeating: 0, count: 128)
            if unsafe getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, 128, nil, 0, NI_NUMERICHOST) == 0 {
                addresses.append(String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self))
            }
            unsafe next = entry.ai_next
        }
        return addresses
    }
}
