internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import Metrics
internal import Synchronization

/// Carries requests and notices to the `MeshService`s of this node and of other members.
final class Services: Sendable {
    /// A request of another member.
    private struct Incoming: Sendable {
        var service: String
        var body: [UInt8]
        var deadline: Instant
        var peer: NodeID
        var number: UInt64
    }

    /// Leaves room in a frame for the name of the service and the header.
    private static let bodyBytesMax = PeerFrame.bytesMax - 1024
    private static let timeoutMax = Duration.seconds(24 * 3600)
    /// Requests that the services of this node work on at a time.
    private static let runningMax = 32_768

    private let directory: any MemberDirectory
    private let installed: InstalledExtensions
    private let requests: Requests
    private let send: @Sendable (PeerFrame, NodeID) -> PeerSend
    /// Counted before a request enters `incoming`, which bounds that queue.
    private let running = Atomic(0)
    private let incoming = AsyncStream.makeStream(of: Incoming.self)

    init(
        directory: any MemberDirectory, installed: InstalledExtensions, requests: Requests,
        send: @escaping @Sendable (PeerFrame, NodeID) -> PeerSend
    ) {
        self.directory = directory
        self.installed = installed
        self.requests = requests
        self.send = send
    }

    /// Answers the requests of other members until the task is cancelled.
    func run() async {
        await withDiscardingTaskGroup { group in
            for await request in self.incoming.stream {
                group.addTask {
                    let result = await self.serve(
                        request.body, of: request.service, for: request.peer, until: request.deadline)
                    self.reply(result, number: request.number, to: request.peer)
                }
            }
        }
    }

    // MARK: Asking

    func request(_ body: [UInt8], of service: String, on node: NodeID, timeout: Duration) async throws -> [UInt8] {
        guard ActorDefinition.isDottedName(service) else { throw self.unknown(service) }
        guard body.count <= Self.bodyBytesMax else { throw Self.tooLarge("request", body) }
        let timeout = min(max(timeout, .zero), Self.timeoutMax)
        let deadline = MonotonicClock.now + timeout
        guard node != self.directory.localID else {
            guard self.admit() else { throw Self.overloaded(self.name(of: node)) }
            let result = await self.serve(body, of: service, for: nil, until: deadline)
            try Task.checkCancellation()
            return try result.get()
        }
        RuntimeMetrics.requests(ofService: service).increment()
        let frame = QueryFrame.request(service: service, timeout: timeout, body: body).encoded()
        let answer = await self.requests.perform(to: node, deadline: deadline) { number in
            switch self.send(PeerFrame(kind: .query, correlation: number, body: frame), node) {
            case .queued: break
            case .full: self.requests.answered(number, by: node, .tooMany)
            case .tooLarge, .unknown: self.requests.answered(number, by: node, .disconnected)
            }
        }
        try Task.checkCancellation()
        guard case .listing(let bytes) = answer else { throw self.error(for: answer, of: service, on: node) }
        guard let decoded = try? ServiceAnswer(decoding: bytes) else {
            throw MeshError(.internalError, "the answer of \(service) on \(self.name(of: node)) cannot be read")
        }
        return try decoded.result.get()
    }

    /// Delivers an event of a committed turn. One that cannot be delivered is dropped.
    func notify(_ event: [UInt8]) {
        guard let notice = try? Notice(decoding: event) else { return }
        guard notice.node != self.directory.localID else {
            return self.received(notice: notice.body, for: notice.service)
        }
        let frame = QueryFrame.notice(service: notice.service, body: notice.body)
        _ = self.send(PeerFrame(kind: .query, body: frame.encoded()), notice.node)
    }

    // MARK: Answering

    func received(notice: [UInt8], for service: String) {
        self.installed.service(named: service)?.receive(notice: notice)
    }

    func received(request body: [UInt8], for service: String, timeout: Duration, number: UInt64, from peer: NodeID) {
        guard self.admit() else {
            return self.reply(
                .failure(Self.overloaded(self.name(of: self.directory.localID))), number: number, to: peer)
        }
        // The sender rounded its timeout down.
        let deadline = MonotonicClock.now + min(timeout, Self.timeoutMax) + .milliseconds(1)
        self.incoming.continuation.yield(
            Incoming(service: service, body: body, deadline: deadline, peer: peer, number: number))
    }

    /// Takes a place for one request. `serve` gives it back.
    private func admit() -> Bool {
        guard self.running.add(1, ordering: .relaxed).newValue > Self.runningMax else { return true }
        self.running.subtract(1, ordering: .relaxed)
        return false
    }

    /// Runs a service until it answers, the deadline passes, or the connection to `peer` breaks.
    private func serve(
        _ body: [UInt8], of name: String, for peer: NodeID?, until deadline: Instant
    ) async -> Result<[UInt8], MeshError> {
        defer { self.running.subtract(1, ordering: .relaxed) }
        guard let service = self.installed.service(named: name) else { return .failure(self.unknown(name)) }
        let first = await withTaskGroup(of: Answer.self) { group in
            group.addTask { .listing(await service.answer(body)) }
            // Unlike a sleeping task, this wait holds no memory once it is cancelled.
            group.addTask { await self.requests.perform(to: peer, deadline: deadline) { _ in } }
            defer { group.cancelAll() }
            return await group.next() ?? .cancelled
        }
        guard case .listing(let answer) = first else {
            return .failure(self.error(for: first, of: name, on: self.directory.localID))
        }
        return answer.count <= Self.bodyBytesMax ? .success(answer) : .failure(Self.tooLarge("answer", answer))
    }

    private func reply(_ result: Result<[UInt8], MeshError>, number: UInt64, to peer: NodeID) {
        _ = self.send(
            PeerFrame(kind: .answer, correlation: number, body: ServiceAnswer(result: result).encoded()), peer)
    }

    // MARK: Errors

    private func name(of node: NodeID) -> String { self.directory.name(of: node) ?? node.short }

    private func error(for answer: Answer, of service: String, on node: NodeID) -> MeshError {
        let name = self.name(of: node)
        return switch answer {
        case .expired: MeshError(.deadlineExceeded, "\(service) on \(name) did not answer in time")
        case .tooMany: Self.overloaded(name)
        case .closed, .cancelled: MeshError(.unavailable, "the node is shutting down", retryAfter: .seconds(1))
        case .disconnected, .accepted, .outcome, .reply, .listing, .acknowledged:
            MeshError(
                .unavailable, "the connection to \(name) is down", hint: "'meshnode members' shows its state",
                retryAfter: .seconds(1))
        }
    }

    private func unknown(_ service: String) -> MeshError {
        MeshError(.notFound, "\(self.name(of: self.directory.localID)) has no service named \(service.prefix(64))")
    }

    private static func overloaded(_ node: String) -> MeshError {
        MeshError(.overloaded, "too many requests to the services of \(node) are in progress", retryAfter: .seconds(1))
    }

    private static func tooLarge(_ what: String, _ body: [UInt8]) -> MeshError {
        MeshError(.tooLarge, "the \(what) has \(body.count) bytes, more than \(Self.bodyBytesMax)")
    }
}
