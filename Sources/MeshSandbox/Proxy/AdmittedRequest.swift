internal import AsyncHTTPClient
internal import MeshModels
internal import NIOCore
internal import NIOHTTP1

/// A request that a rule allows, as the server is to get it.
struct AdmittedRequest: Sendable {
    private static let gzipStart: [UInt8] = [0x1F, 0x8B]

    let request: ProxyRequest
    private(set) var rule: NetworkRule
    /// The head with the rule's headers, and as much of the body as has been read.
    private(set) var start: MessagePiece<HTTPRequestHead>
    /// What a push updates.
    private(set) var updates: [PushCommands.Update] = []

    /// Reads as much of the body as the decision needs. `first` is the piece with the head.
    init(
        _ request: ProxyRequest, first: MessagePiece<HTTPRequestHead>, from client: ClientConnection,
        by network: SandboxNetwork
    )
        async throws
    {
        self.request = request
        self.rule = try network.rule(for: request)
        self.start = first
        if !first.isLast, request.head.headers.contains(name: "Expect") {
            try await MessagePiece(head: HTTPResponseHead(version: .http1_1, status: .continue)).send(
                to: client.channel)
        }
        if request.kind == .fetch { try await self.checkFetch(from: client) }
        if request.kind == .push {
            try await self.readCommands(from: client)
            self.rule = try network.rule(for: request, branches: self.updates.map(\.branch))
        }
        self.start.head = try await self.forwardedHead()
    }

    var isWrite: Bool { self.request.kind == .write || !self.updates.isEmpty }

    /// A server that leaves a body unread would take it for further requests, which nobody has checked.
    var endsUpstream: Bool { self.isWrite || self.request.bodyBytes != 0 }

    private mutating func readMore(from client: ClientConnection) async throws -> [UInt8] {
        guard !self.start.isLast else { throw PushCommands.malformed }
        let piece = try await client.requests.next()
        self.start.isLast = piece.isLast
        return piece.body.flatMap { Array(buffer: $0) }
    }

    /// A server that is not git's might act on a form or on JSON, whatever the path ends in.
    private mutating func checkFetch(from client: ClientConnection) async throws {
        var bytes = self.start.body.flatMap { Array(buffer: $0) }
        while bytes.count < 4 { bytes += try await self.readMore(from: client) }
        guard
            self.request.isCompressed
                ? bytes.starts(with: Self.gzipStart) : PushCommands.packetLength(of: bytes[...]) != nil
        else { throw PushCommands.malformed }
        self.start.body = [ByteBuffer(bytes: bytes)]
    }

    private mutating func readCommands(from client: ClientConnection) async throws {
        guard !self.request.isCompressed else {
            throw Refusal("the branches of a push with a Content-Encoding cannot be checked; push with git itself")
        }
        var commands = PushCommands()
        for bytes in self.start.body { try commands.append(bytes.readableBytesView) }
        while !commands.isComplete || (commands.isProbe && !self.start.isLast) {
            try commands.append(try await self.readMore(from: client))
        }
        guard commands.isProbe || !commands.updates.isEmpty else { throw PushCommands.malformed }
        self.start.body = [ByteBuffer(bytes: commands.bytes)]
        self.updates = commands.updates
    }

    private func forwardedHead() async throws -> HTTPRequestHead {
        var added = HTTPClientRequest(url: self.rule.url)
        added.headers.add(name: "Host", value: self.rule.origin.authority)
        _ = try await self.rule.headers.add(to: &added, of: "the rule for \(self.rule.url)")
        var headers = ForwardedHeaders.passing(self.request.head.headers, adding: added.headers)
        if self.request.bodyBytes == nil { headers.add(name: "Transfer-Encoding", value: "chunked") }
        if self.endsUpstream { headers.add(name: "Connection", value: "close") }
        let target = self.request.target.respelled(with: self.rule.prefix)
        return HTTPRequestHead(version: .http1_1, method: self.request.head.method, uri: target.text, headers: headers)
    }
}
