internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshCore
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// One model behind HTTP or served by the mesh, with retries.
struct RemoteModel: ChatModel {
    /// A server that asks for a longer wait is treated as failed.
    private static let retryAfterMax = Duration.seconds(60)
    private static let errorBytesMax = 16 << 10

    let candidate: ModelCandidate
    let pools: ConnectionPools
    let served: (any ServedModels)?

    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
        let candidate = self.candidate
        var body = candidate.provider.body(of: request, model: candidate.model, parameters: candidate.parameters)
        var (retries, timeouts) = (0, 0)
        while true {
            try Task.checkCancellation()
            let failure: ModelFailure
            switch try await self.send(body, emit: emit) {
            case .success(let reply): return reply
            case .failure(let cause): failure = cause
            }
            var wait = Duration.milliseconds(250 << min(retries, 5)) * Double.random(in: 0.75...1.25)
            if case .timeout = failure { timeouts += 1 }
            if case .mesh(let error) = failure { wait = max(wait, error.retryAfter ?? .zero) }
            if case .status(let status, let error, let retryAfter) = failure {
                let fields = candidate.provider.optionalFields.filter {
                    body[$0] != nil && candidate.parameters[$0] == nil
                }
                if [400, 422, 500].contains(status), let refused = fields.first(where: error.mentions) {
                    body[refused] = nil
                    continue
                }
                wait = max(wait, retryAfter ?? .zero)
            }
            var error = failure.error(of: candidate)
            // Each timeout has already cost a long wait, so only the first is retried.
            guard failure.isTransient, retries < candidate.retriesMax, timeouts < 2, wait <= Self.retryAfterMax else {
                if retries > 0 { error.message += " (\(retries + 1) attempts)" }
                throw error
            }
            retries += 1
            emit(.retry(reason: error.message, after: wait))
            try await Task.sleep(for: wait)
        }
    }

    /// One request. Throws only if the key is missing or the task is cancelled.
    private func send(
        _ body: [String: JSONValue], emit: @escaping @Sendable (ChatEvent) -> Void
    ) async throws -> Result<ChatReply, ModelFailure> {
        let key: APIKey?
        do { key = try self.candidate.keySource?.read() } catch {
            throw AgentError(.modelAPIKeyMissing, "\(self.candidate.label): \(error.message)", hint: error.hint)
        }
        let watchdog = Watchdog(timeout: self.candidate.timeout)
        let result = await withTaskGroup(of: Result<ChatReply, ModelFailure>?.self) { group in
            group.addTask {
                guard let endpoint = self.candidate.endpoint else {
                    return await self.exchangeInMesh(body, watchdog: watchdog, emit: emit)
                }
                let provider = self.candidate.provider
                var request = HTTPClientRequest(posting: .object(body), to: endpoint, key: key, in: provider.keyHeader)
                request.headers.add(contentsOf: provider.headers.map { ($0.key, $0.value) })
                return await self.pools.withClient {
                    await self.exchange(request, on: $0, key: key, watchdog: watchdog, emit: emit)
                }
            }
            group.addTask {
                await watchdog.expiry()
                return nil
            }
            let first = await group.next() ?? nil
            group.cancelAll()
            if let first { return first }
            // The exchange still has a result if it was only waiting for the end of the response.
            let late = await group.next() ?? nil
            if case .failure(.network)? = late { return .failure(.timeout(self.candidate.timeout)) }
            return late ?? .failure(.timeout(self.candidate.timeout))
        }
        try Task.checkCancellation()
        return result
    }

    private func exchange(
        _ request: HTTPClientRequest, on http: OutboundClient, key: APIKey?, watchdog: Watchdog,
        emit: @escaping @Sendable (ChatEvent) -> Void
    ) async -> Result<ChatReply, ModelFailure> {
        var reader = ResponseReader(provider: self.candidate.provider, key: key) { emit(.text($0)) }
        do {
            let response = try await http.execute(request, deadline: .distantFuture)
            guard (200..<300).contains(response.status.code) else {
                watchdog.expire(within: .seconds(2))
                let error = ServerError(
                    body: (try? await response.body.first(bytes: Self.errorBytesMax)) ?? [], key: key)
                return .failure(.status(response.status.code, error, retryAfter: response.headers.retryAfter()))
            }
            // Reading to the end of the body keeps the connection reusable.
            for try await buffer in response.body where !reader.isClosed {
                try reader.read(buffer, feeding: watchdog)
            }
            try Task.checkCancellation()
            try reader.finish()
        } catch let failure as ModelFailure {
            return .failure(failure)
        } catch {
            // A body without a length ends with its connection, which over TLS often looks like an error.
            if !Task.isCancelled { try? reader.finish() }
            guard reader.isComplete else { return .failure(.network(NetworkFailure(error, hiding: key))) }
        }
        return .success(self.reply(from: reader))
    }

    private func exchangeInMesh(
        _ body: [String: JSONValue], watchdog: Watchdog, emit: @escaping @Sendable (ChatEvent) -> Void
    ) async -> Result<ChatReply, ModelFailure> {
        guard let served = self.served else {
            return .failure(.mesh(MeshError(.notFound, "this node serves no models")))
        }
        var reader = ResponseReader(provider: self.candidate.provider, key: nil) { emit(.text($0)) }
        // Not thrown through `post`, which would blame the replica for it.
        var failure: ModelFailure?
        do {
            try await served.post("/v1/chat/completions", body: JSON.encode(body), to: self.candidate.model) {
                response in
                guard (200..<300).contains(response.status) else {
                    var body: [UInt8] = []
                    while body.count < Self.errorBytesMax, let bytes = try await response.next() { body += bytes }
                    failure = .status(
                        UInt(clamping: response.status), ServerError(body: body, key: nil), retryAfter: nil)
                    return
                }
                do {
                    while let bytes = try await response.next() {
                        try reader.read(ByteBuffer(bytes: bytes), feeding: watchdog)
                    }
                    try Task.checkCancellation()
                    try reader.finish()
                } catch let cause as ModelFailure {
                    failure = cause
                }
            }
        } catch {
            guard reader.isComplete else {
                // Only the watchdog's cancellation is reported; `send` throws for any other.
                if Task.isCancelled { return .failure(.timeout(self.candidate.timeout)) }
                return .failure((error as? MeshError).map { .mesh($0) } ?? .interrupted)
            }
        }
        return failure.map { .failure($0) } ?? .success(self.reply(from: reader))
    }

    private func reply(from reader: ResponseReader) -> ChatReply {
        ChatReply(
            text: reader.reply.text, toolCalls: reader.reply.toolCalls, usage: reader.reply.usage,
            provider: self.candidate.providerName, model: self.candidate.model, isTruncated: reader.reply.isTruncated)
    }
}

extension ResponseReader {
    fileprivate mutating func read(_ buffer: ByteBuffer, feeding watchdog: Watchdog) throws(ModelFailure) {
        let events = self.events
        try self.read(buffer)
        if self.isComplete {
            watchdog.expire(within: .seconds(1))
        } else if self.events > events {
            watchdog.restart()
        }
    }
}

/// A deadline that moves, without a timer for each move.
private final class Watchdog: Sendable {
    private let timeout: Duration
    private let deadline: Mutex<ContinuousClock.Instant>

    init(timeout: Duration) {
        self.timeout = timeout
        self.deadline = Mutex(.now + timeout)
    }

    func restart() { self.deadline.withLock { $0 = .now + self.timeout } }

    /// Brings the deadline forward. This is noticed within a second.
    func expire(within grace: Duration) { self.deadline.withLock { $0 = min($0, .now + grace) } }

    /// Returns when the deadline has passed, or the task is cancelled.
    func expiry() async {
        while !Task.isCancelled {
            let remaining = self.deadline.withLock { $0 } - .now
            guard remaining > .zero else { return }
            try? await Task.sleep(for: min(remaining, .seconds(1)))
        }
    }
}
