package import AsyncHTTPClient
internal import FoundationEssentials
internal import MeshClient
package import NIOCore
internal import NIOHTTP1
internal import NIOPosix
package import NIOSSL

/// The HTTP client for everything outside the mesh. It applies the node's `NetworkSettings`.
public final class OutboundClient: Sendable {
    private let network: NetworkSettings
    // An `HTTPClient` has one proxy for all requests, so there is one for each way out.
    private let direct: HTTPClient
    private let plain: HTTPClient?
    private let secure: HTTPClient?
    /// Whether plain HTTP, too, goes through a CONNECT tunnel. Many proxies allow those only to port 443.
    private let tunnelsHTTP: Bool

    /// A `dnsOverride` holds behind a proxy as well: the tunnel is opened to that address.
    package init(_ configuration: HTTPClient.Configuration, network: NetworkSettings = .current) {
        var configuration = configuration
        if network.certificateFile != nil { configuration.tlsConfiguration = network.tls }
        ServerName.require(in: &configuration)
        func client(through proxy: NetworkSettings.Proxy?, tunnels: Bool) -> HTTPClient? {
            guard let proxy, let server = proxy.server else { return nil }
            var configuration = configuration
            if tunnels {
                configuration.proxy = .server(
                    host: server.host, port: server.port,
                    authorization: proxy.credentials.map { .basic(credentials: $0) })
            } else {
                // This is the only access that the client gives to a connection's pipeline.
                configuration.http1_1ConnectionDebugInitializer = { AbsoluteTarget.install(in: $0) }
            }
            return HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
        }
        self.network = network
        self.tunnelsHTTP = !configuration.dnsOverride.isEmpty
        self.direct = HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
        self.plain = client(through: network.http, tunnels: self.tunnelsHTTP)
        self.secure = client(through: network.https, tunnels: true)
    }

    package func execute(_ request: HTTPClientRequest, timeout: TimeAmount) async throws -> HTTPClientResponse {
        try await self.execute(request, deadline: .now() + timeout)
    }

    /// The deadline is for the head of the response. `NetworkFailure` explains the errors.
    package func execute(_ request: HTTPClientRequest, deadline: NIODeadline) async throws -> HTTPClientResponse {
        try ClosedTargets.check(request.url)
        return try await DroppedHandshake.retrying { try await self.send(request, deadline: deadline) }
    }

    private func send(_ request: HTTPClientRequest, deadline: NIODeadline) async throws -> HTTPClientResponse {
        guard let proxy = self.network.proxy(for: request.url) else {
            return try await self.direct.execute(request, deadline: deadline)
        }
        let isSecure = request.url.prefix(6).lowercased() == "https:"
        guard let client = isSecure ? self.secure : self.plain else { throw proxy.unusable }
        let tunnels = isSecure || self.tunnelsHTTP
        do {
            let response = try await client.execute(
                tunnels ? request : request.addressed(to: proxy), deadline: deadline)
            if !tunnels, response.status.code == 407 { throw HTTPClientError.proxyAuthenticationRequired }
            return response
        } catch {
            throw Self.failure(error, of: proxy) ?? error
        }
    }

    /// Must be called before the client is released.
    package func shutdown() async {
        for case let client? in [self.direct, self.plain, self.secure] { try? await client.shutdown() }
    }

    /// Nil unless the proxy is the cause.
    private static func failure(_ error: any Error, of proxy: NetworkSettings.Proxy) -> NetworkFailure? {
        let client = error as? HTTPClientError
        if client == .proxyAuthenticationRequired { return proxy.lackingCredentials }
        if client == .invalidProxyResponse || client == .httpProxyHandshakeTimeout { return proxy.refusedTunnel }
        let cause = NetworkFailure(error, hiding: nil)
        guard error is NIOConnectionError || cause.kind == .refused || client == .connectTimeout else { return nil }
        return proxy.unreachable(cause)
    }
}

extension NetworkSettings {
    package var tls: TLSConfiguration {
        var tls = TLSConfiguration.makeClientConfiguration()
        if let file = self.certificateFile { tls.additionalTrustRoots = [.file(file)] }
        return tls
    }
}

// The failures that a proxy causes.
extension NetworkSettings.Proxy {
    private static let bypass = "or add the host to NO_PROXY"

    package var unusable: NetworkFailure {
        NetworkFailure(.other, "\(self) is not the URL of an HTTP proxy", hint: NetworkSettings.proxyHint)
    }

    var lackingCredentials: NetworkFailure {
        NetworkFailure(
            .other, "\(self) needs a valid user and password",
            hint: "write \(self.variable) like http://USER:PASSWORD@HOST:PORT")
    }

    var refusedTunnel: NetworkFailure {
        NetworkFailure(
            .other, "\(self) did not connect to the server", hint: "check that the proxy allows it, \(Self.bypass)")
    }

    package func unreachable(_ cause: NetworkFailure) -> NetworkFailure {
        NetworkFailure(cause.kind, "\(self): \(cause.message)", hint: "correct \(self.variable), \(Self.bypass)")
    }
}

extension HTTPClientRequest {
    /// The request as it is sent to a proxy without a tunnel. `Host` keeps the server for `AbsoluteTarget`.
    fileprivate func addressed(to proxy: NetworkSettings.Proxy) throws -> HTTPClientRequest {
        guard let parts = URLComponents(string: self.url), parts.scheme?.lowercased() == "http",
            let host = parts.encodedHost, let server = proxy.server
        else { throw HTTPClientError.invalidURL }
        var request = self
        request.url =
            "http://\(server.host.contains(":") ? "[\(server.host)]" : server.host):\(server.port)"
            + parts.percentEncodedPath + (parts.percentEncodedQuery.map { "?\($0)" } ?? "")
        request.headers.replaceOrAdd(name: "Host", value: host + (parts.port.map { ":\($0)" } ?? ""))
        if let credentials = proxy.credentials {
            request.headers.replaceOrAdd(name: "Proxy-Authorization", value: "Basic \(credentials)")
        }
        return request
    }
}

/// Writes the whole URL into the request line, as a proxy requires (RFC 9112, 3.2.2).
private final class AbsoluteTarget: ChannelOutboundHandler {
    typealias OutboundIn = HTTPClientRequestPart
    typealias OutboundOut = HTTPClientRequestPart

    static func install(in channel: any Channel) -> EventLoopFuture<Void> {
        channel.eventLoop.submit {
            let pipeline = channel.pipeline.syncOperations
            try pipeline.addHandler(AbsoluteTarget(), position: .after(pipeline.handler(type: HTTPRequestEncoder.self)))
        }
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard case .head(var head) = Self.unwrapOutboundIn(data) else { return context.write(data, promise: promise) }
        head.uri = "http://" + (head.headers.first(name: "Host") ?? "") + head.uri
        context.write(Self.wrapOutboundOut(.head(head)), promise: promise)
    }
}
