internal import MeshAPI
internal import MeshModels
internal import NIOCore
internal import NIOHTTP1

/// A request that a rule allows, as the server is to get it.
struct AdmittedRequest: Sendable {
    private static let gzipStart: [UInt8] = [0x1F, 0x8B]

    private(set) var request: ProxyRequest
    private(set) var rule: NetworkRule
    /// The head with the rule's headers, and as much of the body as has been read.
    private(set) var start: MessagePiece<HTTPRequestHead>
    /// What a push updates.
    private(set) var updates: [PushCommands.Update] = []
    private(set) var batch: LFSBatch?
    /// What to remove from the messages of an LFS server.
    private(set) var secrets: APIKey?
    /// Those of the rule alone, as this request has them.
    private(set) var ruleSecrets: [String] = []
    /// The program has no other credential to try after a 401.
    private(set) var hasLastCredential = false

    /// Reads as much of the body as the decision needs. `first` is the piece with the head.
    init(
        _ request: ProxyRequest, first: MessagePiece<HTTPRequestHead>, from client: ClientConnection,
        by network: SandboxNetwork, transfers: LFSTransfers
    )
        async throws
    {
        var request = request
        request.isOfKnownRepository = transfers.knowsRepository(of: request)
        let offer = request.kind == .lfsTransfer ? try transfers.offer(for: request) : nil
        if let offer {
            (self.request, self.rule) = try Self.transfer(request, as: offer, by: network)
        } else {
            (self.request, self.rule) = (request, try network.rule(for: request))
        }
        self.start = first
        if !first.isLast, request.head.headers.contains(name: "Expect") {
            try await MessagePiece(head: HTTPResponseHead(version: .http1_1, status: .continue)).send(
                to: client.channel)
        }
        if request.kind == .fetch { try await self.checkFetch(from: client) }
        if request.kind == .push { try await self.checkPush(from: client, by: network) }
        if request.kind == .lfsDownload {
            try await self.readBatch(from: client)
            self.rule = try network.rule(for: self.request)
        }
        if request.kind == .lfsLocks {
            let bytes = try await self.readWhole(from: client, or: LFSLocks.malformed)
            self.start.body = [ByteBuffer(bytes: try LFSLocks.body(from: bytes))]
        }
        try await self.writeHead(offered: offer?.headers)
    }

    /// A batch without a connection, with which the fuzzer tries answers.
    init(_ request: ProxyRequest, by rule: NetworkRule, batch: LFSBatch) {
        (self.request, self.rule, self.batch) = (request, rule, batch)
        self.start = MessagePiece(head: request.head, isLast: true)
    }

    /// The uploads of Git LFS belong to their batch, which is the write. An object's name is its digest, so sending one
    /// again changes nothing.
    var isWrite: Bool { [.write, .lfsUpload].contains(self.request.kind) || !self.updates.isEmpty }

    /// A server that leaves a body unread would take it for further requests, which nobody has checked.
    var endsUpstream: Bool { self.isWrite || self.request.bodyBytes != 0 }

    /// The rule of a batch allows the transfers below its own URL. Elsewhere a transfer is a request like any other,
    /// but a ticket's server may choose where it stores its objects.
    private static func transfer(_ request: ProxyRequest, as offer: LFSTransfers.Offer, by network: SandboxNetwork)
        throws(Refusal) -> (ProxyRequest, NetworkRule)
    {
        var head = request.head
        head.uri = offer.target.text
        var real = try ProxyRequest(head, to: offer.origin, isOffered: true)
        guard [.read, .write].contains(real.kind) else { throw Refusal("the server has offered one of git's URLs") }
        if real.kind == .write { real.kind = .lfsTransfer }
        let rule: NetworkRule
        do throws(Refusal) { rule = offer.rule.covers(real) ? offer.rule : try network.rule(for: real) } catch {
            guard offer.rule.token != nil else { throw error }
            rule = try offer.storageRule()
        }
        real.kind = .lfsTransfer
        return (real, rule)
    }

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

    private mutating func checkPush(from client: ClientConnection, by network: SandboxNetwork) async throws {
        let branchGuard = network.branchGuard.flatMap { $0.covers(self.request) ? $0 : nil }
        var commands = PushCommands()
        do { try await self.read(&commands, from: client) } catch let refusal as Refusal {
            guard let branch = branchGuard?.branch, commands.deletedBranch == branch else { throw refusal }
            let advice = "; keep it, and merge your colleagues' commits with 'git pull --no-rebase origin \(branch)'"
            throw await self.rejection(of: commands, for: Refusal(refusal.reason + advice), from: client)
        }
        self.updates = commands.updates
        self.rule = try network.rule(for: self.request, branches: self.updates.map(\.branch))
        for update in self.updates {
            guard let branchGuard, update.branch == branchGuard.branch else { continue }
            while !self.start.isLast, commands.pack.count < PackedCommits.bytesMax {
                try commands.append(try await self.readMore(from: client))
            }
            do { try await branchGuard.admit(update, pack: commands.pack, on: client.channel.eventLoop) } catch {
                throw await self.rejection(of: commands, for: error, from: client)
            }
        }
        self.start.body = [ByteBuffer(bytes: commands.bytes)]
    }

    /// git reads a report only after it has sent the whole pack.
    private mutating func rejection(of commands: PushCommands, for refusal: Refusal, from client: ClientConnection)
        async
        -> any Error
    {
        guard let rejected = RejectedPush(commands, for: refusal) else { return refusal }
        while (try? await self.readMore(from: client)) != nil {}
        return rejected
    }

    private mutating func read(_ commands: inout PushCommands, from client: ClientConnection) async throws {
        guard !self.request.isCompressed else {
            throw Refusal("the branches of a push with a Content-Encoding cannot be checked; push with git itself")
        }
        for bytes in self.start.body { try commands.append(bytes.readableBytesView) }
        while !commands.isComplete || (commands.isProbe && !self.start.isLast) {
            try commands.append(try await self.readMore(from: client))
        }
        guard commands.isProbe || !commands.updates.isEmpty else { throw PushCommands.malformed }
    }

    private mutating func readWhole(from client: ClientConnection, or refusal: Refusal) async throws -> [UInt8] {
        var bytes = self.start.body.flatMap { Array(buffer: $0) }
        while !self.start.isLast, bytes.count <= LFSBatch.bytesMax { bytes += try await self.readMore(from: client) }
        guard bytes.count <= LFSBatch.bytesMax else { throw refusal }
        return bytes
    }

    private mutating func readBatch(from client: ClientConnection) async throws {
        let batch = try LFSBatch(await self.readWhole(from: client, or: LFSBatch.malformed))
        self.batch = batch
        self.start.body = [ByteBuffer(bytes: batch.body)]
        if batch.isUpload { self.request.kind = .lfsUpload }
    }

    /// The headers that an LFS server has `offered` replace the rule's, as those replace the program's.
    private mutating func writeHead(offered: HTTPHeaders?) async throws {
        var (added, secrets) = try await self.rule.addedHeaders()
        self.ruleSecrets = secrets
        for (name, value) in offered ?? [:] {
            added.replaceOrAdd(name: name, value: value)
            secrets += Credentials.found(inHeader: value, named: name)
        }
        var given = self.request.head.headers
        let hasPlaceholder = given["Authorization"] == [GitPrograms.placeholderHeader]
        if hasPlaceholder { given.remove(name: "Authorization") }
        if self.request.isOfLFS {
            // The proxy reads the answer, and may have written the body.
            given.remove(name: "Accept-Encoding")
            let query = offered == nil ? "" : self.request.target.query ?? ""
            self.secrets = APIKey.hiding([], inErrors: [query], beside: nil).hiding(stored: secrets)
            self.hasLastCredential = hasPlaceholder || offered != nil || added.contains(name: "Authorization")
        }
        let isRewritten = self.batch != nil || self.request.kind == .lfsLocks
        if isRewritten {
            given.replaceOrAdd(name: "Content-Type", value: LFSBatch.mediaType + "; charset=utf-8")
            given.replaceOrAdd(name: "Content-Length", value: "\(self.start.bodyBytes)")
        }
        var headers = ForwardedHeaders.passing(given, adding: added)
        if self.request.bodyBytes == nil, !isRewritten { headers.add(name: "Transfer-Encoding", value: "chunked") }
        if self.endsUpstream { headers.add(name: "Connection", value: "close") }
        let target = self.request.target.respelled(with: self.rule.prefix)
        self.start.head = HTTPRequestHead(
            version: .http1_1, method: self.request.head.method, uri: target.text, headers: headers)
    }
}
