internal import MeshAPI
internal import MeshModels
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL
internal import Synchronization

/// Serves the requests of one connection, one after the other.
final class ProxySession: Sendable {
    private let client: ClientConnection
    private let network: SandboxNetwork
    private let usage: NetworkUsage
    private let transfers: LFSTransfers
    /// The connection for reads. It ends with the program's, whereas a write goes on waiting for its status.
    private let reading = Mutex<Upstream?>(nil)

    init(_ client: ClientConnection, network: SandboxNetwork, usage: NetworkUsage, transfers: LFSTransfers) {
        self.client = client
        self.network = network
        self.usage = usage
        self.transfers = transfers
    }

    func run() async {
        self.client.channel.closeFuture.whenComplete { _ in self.reading.withLock { $0.take() }?.close() }
        defer { self.client.channel.close(promise: nil) }
        while let first = await self.nextRequest(), let head = first.head {
            do {
                let origin = try self.client.origin(of: head)
                self.usage.didRequest(from: origin.host)
                let request = try ProxyRequest(head, to: origin)
                try self.usage.checkRoom(toSend: request.bodyBytes ?? 0)
                try await self.forward(
                    AdmittedRequest(
                        request, first: first, from: self.client, by: self.network, transfers: self.transfers))
            } catch { return await self.fail(head, isRead: first.isLast, with: error) }
            guard head.keepsConnection else { return }
        }
    }

    private func nextRequest() async -> MessagePiece<HTTPRequestHead>? {
        do { return try await self.client.requests.next() } catch let error as HTTPParserError {
            let explanation = "a request was refused: only valid HTTP/1 can leave the sandbox (\(error))"
            self.usage.report(explanation)
            await self.answer(.badRequest, explanation)
        } catch NIOSSLError.handshakeFailed(.sslError(let causes)) where !causes.contains(.eofDuringHandshake) {
            self.usage.report(
                "a program has broken off TLS with \(self.client.certifiedHost ?? "the proxy"); it must trust the "
                    + "certificate in $SSL_CERT_FILE")
        } catch {}
        return nil
    }

    private func forward(_ admitted: AdmittedRequest) async throws {
        func exchange(on upstream: Upstream) async throws {
            let isReusable = try await Exchange(
                admitted: admitted, client: self.client, upstream: upstream, usage: self.usage,
                transfers: self.transfers
            ).run()
            guard !isReusable else { return }
            self.reading.withLock { $0 = nil }
            upstream.close()
        }
        // A server may be closing an idle connection. Only a read can then be sent again, so a write gets a new one.
        if !admitted.isWrite, admitted.start.isLast, let idle = self.reading.withLock({ $0 }),
            idle.serves(admitted.rule)
        {
            do { return try await exchange(on: idle) } catch let error as Exchange.Interruption {
                guard !error.isAnswered, self.client.channel.isActive else { throw error }
            }
        }
        self.reading.withLock { $0 = nil }
        let upstream = try await Upstream.open(for: admitted.rule, on: self.client.channel.eventLoop)
        if !admitted.isWrite { self.reading.withLock { $0 = upstream } }
        guard self.client.channel.isActive else { throw ChannelError.eof }
        try await exchange(on: upstream)
    }

    /// `isRead` says that all of the request had arrived with its head.
    private func fail(_ head: HTTPRequestHead, isRead: Bool, with error: any Error) async {
        if let rejected = error as? RejectedPush {
            self.usage.report(rejected.refusal.explanation(of: self.client.describe(head)))
            try? await rejected.response.send(to: self.client.channel)
            return
        }
        let interruption = error as? Exchange.Interruption
        // A program that has given up needs no explanation.
        guard (interruption?.cause ?? error) is Refusal || (self.client.channel.isActive && !Task.isCancelled) else {
            return
        }
        let refusal = Self.refusal(for: error)
        let explanation = refusal.explanation(of: self.client.describe(head))
        self.usage.report(explanation)
        guard interruption?.isAnswered != true else { return }
        await self.answer(refusal.status, explanation, hasBody: head.method != .HEAD)
        // Closing with unread bytes would reset the connection before the program has read the answer.
        guard !isRead else { return }
        let linger = self.client.channel.eventLoop.scheduleTask(in: .seconds(5)) {
            self.client.channel.close(promise: nil)
        }
        while (try? await self.client.requests.next())?.isLast == false {}
        linger.cancel()
    }

    static func refusal(for error: any Error) -> Refusal {
        switch error {
        case let refusal as Refusal: refusal
        case let interruption as Exchange.Interruption:
            Refusal("it was sent, but \(Self.refusal(for: interruption.cause).reason)", status: .badGateway)
        case let error as AgentError: Refusal("\(error.message); \(error.hint)")
        case ChannelError.eof, ChannelError.ioOnClosedChannel:
            Refusal("the server has closed the connection", status: .badGateway)
        default: Refusal(NetworkFailure(error, hiding: nil).description, status: .badGateway)
        }
    }

    private func answer(_ status: HTTPResponseStatus, _ explanation: String, hasBody: Bool = true) async {
        let body = ByteBuffer(string: "meshnode: \(explanation)\n")
        let headers: HTTPHeaders = [
            "Content-Type": "text/plain; charset=utf-8", "Content-Length": "\(body.readableBytes)",
            "Connection": "close",
        ]
        let head = HTTPResponseHead(version: .http1_1, status: status, headers: headers)
        try? await MessagePiece(head: head, body: hasBody ? [body] : [], isLast: true).send(to: self.client.channel)
    }
}
