internal import Glibc
internal import MeshAPI
internal import NIOCore
internal import NIOPosix

/// The only way out of one call's sandbox.
///
/// The supervisor binds sockets in the sandbox's empty network namespace, at the addresses and ports that programs will
/// connect to, and hands them to the daemon. So programs need no proxy settings, and no process relays their bytes.
struct SandboxProxy: Sendable {
    /// What `sandbox_network.py` needs.
    struct Plan: Encodable {
        struct Listener: Encodable, Hashable {
            var address: String
            var port: Int
        }

        var inbox: String
        var token: String
        var listeners: Set<Listener>
        /// Addresses by name.
        var hosts: [String: String]
        /// In DER and Base64.
        var certificate: String
    }

    private let network: SandboxNetwork
    private let usage: NetworkUsage
    private let authority: CertificateAuthority
    private let inbox: SocketInbox
    private let transfers = LFSTransfers()

    init(_ network: SandboxNetwork, journal: any NetworkJournal) throws {
        self.network = network
        self.usage = NetworkUsage(journal: journal)
        self.authority = try CertificateAuthority(for: network)
        self.inbox = try SocketInbox()
    }

    var plan: Plan {
        let origins = self.network.rules.map(\.origin)
        return Plan(
            inbox: self.inbox.name, token: self.inbox.token,
            listeners: Set(origins.map { Plan.Listener(address: $0.addressInSandbox, port: $0.port) }),
            hosts: origins.filter { !$0.isAddress }.reduce(into: [:]) { $0[$1.host] = $1.addressInSandbox },
            certificate: Base64.encode(self.authority.certificate.bytes))
    }

    /// Serves while `body` runs. When it returns, no call of the journal is in flight, and nothing more is forwarded.
    func serve<Value>(during body: () async throws -> Value) async rethrows -> Value {
        defer { self.usage.reportUnreachedNames(outside: self.network) }
        return try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                do { try await self.run() } catch  where !Task.isCancelled {
                    self.usage.report("the sandbox's network has failed on this node: \(error)")
                }
            }
            defer { group.cancelAll() }
            return try await body()
        }
    }

    /// Without a ticket, the proxy does not listen on a forge's own port. Only the output then shows a connection to it.
    func explainFailedConnections(in output: [UInt8]) {
        guard self.network.lacksTicket,
            ["Failed to connect", "onnection refused"].contains(where: { output.contains($0.utf8) })
        else { return }
        self.usage.report("a connection has failed; " + SandboxNetwork.missingTicket)
    }

    private func run() async throws {
        // The limit of connections bounds this stream.
        let (clients, accepted) = AsyncStream.makeStream(of: ClientConnection.self)
        var sockets = try await self.inbox.receive()
        var listeners = [any Channel]()
        defer {
            for socket in sockets { close(socket) }
            for listener in listeners { listener.close(promise: nil) }
        }
        // The first socket is the name server's.
        while let socket = sockets.popLast() {
            listeners.append(
                try await (sockets.isEmpty ? self.serveNames(on: socket) : self.listen(on: socket, accepted)).get())
        }
        await withDiscardingTaskGroup { group in
            for await client in clients {
                group.addTask {
                    await ProxySession(client, network: self.network, usage: self.usage, transfers: self.transfers)
                        .run()
                }
            }
        }
        // The listeners report refused connections, so they end before the call does.
        while let listener = listeners.popLast() { try? await listener.close() }
    }

    private func serveNames(on socket: Int32) -> EventLoopFuture<any Channel> {
        DatagramBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .channelInitializer { $0.pipeline.addHandler(NameServer(usage: self.usage)) }.withBoundSocket(socket)
    }

    private func listen(on socket: Int32, _ accepted: AsyncStream<ClientConnection>.Continuation) -> EventLoopFuture<
        any Channel
    > {
        // With one loop, no connection is still being accepted once its listener has closed.
        ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton.next())
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    accepted.yield(try ClientConnection(channel, authority: self.authority, usage: self.usage))
                }
            }.withBoundSocket(socket)
    }
}
