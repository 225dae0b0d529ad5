internal import AsyncHTTPClient
internal import MeshAPI
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// One model behind HTTP, with retries.
struct RemoteModel: ChatModel {
    /// A server that asks for a longer wait is treated as failed.
    private static let retryAfterMax = Duration.seconds(60)
    private static let errorBytesMax = 16 << 10

    let candidate: ModelCandidate
    let pools: ConnectionPools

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
            throw AgentError("model_api_key_missing", "\(self.candidate.label): \(error.message)", hint: error.hint)
        }
        let request = HTTPClientRequest(
            posting: .object(body), to: self.candidate.endpoint, key: key, in: self.candidate.provider.keyHeader)
        let watchdog = Watchdog(timeout: self.candidate.timeout)
        let result = await withTaskGroup(of: Result<ChatReply, ModelFailure>?.self) { group in
            group.addTask {
                await self.pools.withClient {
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
        _ request: HTTPClientRequest, on http: HTTPClient, key: APIKey?, watchdog: Watchdog,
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
                let events = reader.events
                try reader.read(buffer)
                if reader.isComplete {
                    watchdog.expire(within: .seconds(1))
                } else if reader.events > events {
                    watchdog.restart()
                }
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
        return .success(
            ChatReply(
                text: reader.reply.text, toolCalls: reader.reply.toolCalls, usage: reader.reply.usage,
                provider: self.candidate.providerName, model: self.candidate.model,
                isTruncated: reader.reply.isTruncated))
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
