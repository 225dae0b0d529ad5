internal import Glibc
internal import HummingbirdCore
internal import Logging
internal import MeshCore
internal import NIOCore

/// One listener and its server: binding, with errors that say what to do, and the end of it.
struct BoundServer: Sendable {
    private let address: HTTPGateway.Address
    private let server: Server<GatewayChannel>
    private let connections: Connections

    init(
        listener: HTTPGateway.Listener, service: RequestService, limits: HTTPGateway.Limits,
        group: any EventLoopGroup, logger: Logger, onBound: @escaping @Sendable (HTTPGateway.Address) -> Void
    ) {
        self.address = listener.address
        self.connections = Connections(slots: limits.connectionsMax, reserved: limits.spareConnections / 2)
        // The server tells of starts and of its own cancellation in its own words; the daemon has better lines.
        var quiet = logger
        quiet.logLevel = .critical
        self.server = Server(
            childChannelSetup: GatewayChannel(service: service, connections: self.connections, tls: listener.tls),
            configuration: ServerConfiguration(
                address: listener.address.bindAddress, backlog: 4096,
                availableConnectionsDelegate: MaximumAvailableConnections(
                    limits.connectionsMax + limits.spareConnections, logger: quiet)),
            onServerRunning: { [address] channel in
                do { try await EagerAccept.add(to: channel, batch: max(4, limits.spareConnections / 4)) } catch {
                    logger.warning("health checks may wait behind new connections", metadata: ["error": "\(error)"])
                }
                onBound(address.bound(by: channel))
            }, eventLoopGroup: group, logger: quiet)
    }

    func run() async throws {
        do {
            try self.address.check()
            try await self.server.run()
        } catch {
            throw self.address.explained(error)
        }
    }

    func shutDown() async { try? await self.server.shutdownGracefully() }

    func closeConnections() { self.connections.closeAll() }
}

extension HTTPGateway.Address {
    /// `sun_path` holds 108 bytes with its end.
    public static let pathBytesMax = 107

    fileprivate var bindAddress: BindAddress {
        switch self {
        case .unix(let path): .unixDomainSocket(path: path)
        case .tcp(let host, let port): .hostname(host, port: Int(port))
        }
    }

    fileprivate func check() throws(MeshError) {
        guard case .unix(let path) = self, path.utf8.count > Self.pathBytesMax else { return }
        throw MeshError(
            .invalidArgument, "the path of the socket \(path) has more than \(Self.pathBytesMax) bytes",
            hint: "choose a data directory with a shorter path")
    }

    /// What the system chose; for a socket also the mode: the directory keeps others out, the mode does it again.
    fileprivate func bound(by channel: any Channel) -> HTTPGateway.Address {
        switch self {
        case .unix(let path):
            _ = unsafe chmod(path, 0o600)  // a C string for the length of the call
            return self
        case .tcp(let host, let port):
            return .tcp(host: host, port: channel.localAddress?.port.flatMap { UInt16(exactly: $0) } ?? port)
        }
    }

    /// What happened and the fix, if listening there failed.
    func explained(_ error: any Error) -> any Error {
        switch error {
        case let error as IOError: self.failure(error.errnoCode)
        case is SocketAddressError:
            MeshError(
                .invalidArgument, "cannot listen on \(self): \(error)", hint: "give an address of this machine")
        default: error
        }
    }

    private func failure(_ code: CInt) -> MeshError {
        let text = unsafe String(cString: strerror(code))  // static, or of this thread
        return switch code {
        case EADDRINUSE:
            MeshError(
                .unavailable, "cannot listen on \(self): the address is taken",
                hint: "stop the process that listens there (ss -ltnp shows it), or choose another port with --http")
        case EACCES, EPERM:
            MeshError(
                .unavailable, "cannot listen on \(self): not permitted",
                hint: "choose a port above 1023 with --http, and a data directory that you own")
        case EADDRNOTAVAIL:
            MeshError(
                .unavailable, "cannot listen on \(self): no such address on this machine",
                hint: "choose one with --http; 'ip address' lists them")
        default: MeshError(.unavailable, "cannot listen on \(self): \(text)")
        }
    }
}
