internal import AsyncHTTPClient
package import Logging
internal import MeshAPI
internal import MeshEngine
package import MeshJournal
package import MeshModels
package import MeshRunActors
internal import MeshSupport
internal import Metrics
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// Queues spans, and posts them in batches over OTLP/HTTP. A slow or absent collector costs spans, and never delays a run.
package final class SpanExporter: SpanSink {
    private struct Queue {
        var spans: [Span] = []
        var bytes = 0
    }

    private enum Outcome {
        case accepted(rejected: Int)
        case refused(String)
        case retry(String, after: Duration?)
    }

    private static let queueBytesMax = 32 << 20
    /// Collectors take 4 MiB or more.
    private static let batchBytesMax = 1 << 20
    /// How long one batch is tried.
    private static let retryPeriod = Duration.seconds(60)
    private static let shutdownTimeout = Duration.seconds(2)
    private static let queueCheckPause = Duration.milliseconds(50)
    private static let backoffJitter = 0.8...1.2
    private static let answerBytesMax = 64 << 10

    let settings: TraceSettings
    private let http: OutboundClient
    private let logger: Logger
    private let queue = Mutex(Queue())
    private let wakes = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    private let isFailing = Atomic(false)

    package init(_ settings: TraceSettings, http: OutboundClient, logger: Logger) {
        self.settings = settings
        self.http = http
        self.logger = logger
    }

    package var sampler: TraceSampler { self.settings.sampler }
    package var capturesContent: Bool { self.settings.capturesContent }

    package func add(_ span: Span) {
        // A notice brings spans too, and its receiver must not call into the mesh.
        let redactor = Secrets.logRedactor
        var span = span
        ProviderName.translate(in: &span)
        span.attributes = span.attributes.mapValues { redactor.redact($0) }
        span.failure = span.failure.map { redactor.redact($0) }
        let bytes = span.byteCount
        // Turns can be far more than runs, whose spans they must not crowd out.
        let countMax = self.settings.queueMax - (span.isOfTurn ? self.settings.queueMax / 4 : 0)
        let fits = self.queue.withLock { queue in
            guard queue.spans.count < countMax, queue.bytes + bytes <= Self.queueBytesMax else {
                return false
            }
            queue.spans.append(span)
            queue.bytes += bytes
            return true
        }
        if fits { self.wakes.continuation.yield() } else { Self.count(1, as: "dropped") }
    }

    /// Exports until the task is cancelled, and then tries once to send what is left.
    package func run() async {
        for await _ in self.wakes.stream {
            let due = ContinuousClock.now + self.settings.delay
            while ContinuousClock.now < due, self.queue.withLock({ $0.spans.count }) < self.settings.batchMax {
                guard (try? await Task.sleep(until: min(due, .now + Self.queueCheckPause))) != nil else { break }
            }
            guard !Task.isCancelled else { break }
            await self.exportBatch(retryingFor: Self.retryPeriod)
            if !self.isEmpty { self.wakes.continuation.yield() }
        }
        // In a task of its own, because this one is cancelled.
        await Task {
            _ = try? await withTimeout(Self.shutdownTimeout) {
                while !self.isEmpty, !Task.isCancelled { await self.exportBatch(retryingFor: .zero) }
            }
        }.value
    }

    private var isEmpty: Bool { self.queue.withLock { $0.spans.isEmpty } }

    /// The batch stays queued until its outcome is known, so that a shutdown can still send it.
    private func exportBatch(retryingFor period: Duration) async {
        var bytes = 0
        let batch = self.queue.withLock { queue in
            var batch: [Span] = []
            for span in queue.spans.prefix(self.settings.batchMax) where bytes < Self.batchBytesMax {
                batch.append(span)
                bytes += span.byteCount
            }
            return batch
        }
        guard !batch.isEmpty else { return }
        let body = OTLP.request(batch, resource: self.settings.resource, isJSON: self.settings.isJSON)
        guard let lost = try? await self.deliver(body, spans: batch.count, until: .now + period) else { return }
        self.queue.withLock { queue in
            queue.spans.removeFirst(batch.count)
            queue.bytes -= bytes
        }
        Self.count(batch.count - lost, as: "exported")
        Self.count(lost, as: "failed")
    }

    /// Returns how many of the spans are lost. Throws only if the task is cancelled.
    private func deliver(_ body: [UInt8], spans: Int, until deadline: ContinuousClock.Instant) async throws -> Int {
        var backoff = Duration.milliseconds(500)
        while true {
            switch try await self.post(body) {
            case .accepted(0):
                if self.isFailing.exchange(false, ordering: .relaxed) { self.logger.info("spans are exported again") }
                return 0
            case .accepted(let rejected):
                self.warn("the collector rejected some spans")
                return min(rejected, spans)
            case .refused(let reason):
                self.warn(reason)
                return spans
            case .retry(let reason, let requested):
                self.warn(reason)
                let pause = max(requested ?? .zero, backoff * Double.random(in: Self.backoffJitter))
                guard .now + pause < deadline else { return spans }
                try await Task.sleep(for: pause)
                backoff *= 2
            }
        }
    }

    private func post(_ body: [UInt8]) async throws -> Outcome {
        do {
            return try await withTimeout(self.settings.timeout) { [settings, http] in
                var request = HTTPClientRequest(url: settings.endpoint.url)
                request.method = .POST
                request.headers = ["User-Agent": "meshnode"]
                for (name, value) in settings.headers { request.headers.replaceOrAdd(name: name, value: value) }
                request.headers.replaceOrAdd(
                    name: "Content-Type", value: settings.isJSON ? "application/json" : "application/x-protobuf")
                request.body = .bytes(ByteBuffer(bytes: body))
                let response = try await http.execute(request, deadline: .distantFuture)
                let answer = (try? await response.body.first(bytes: Self.answerBytesMax)) ?? []
                let reason = "the collector answered HTTP \(response.status.code)"
                switch response.status.code {
                case 200..<300: return .accepted(rejected: OTLP.rejectedSpans(in: answer, isJSON: settings.isJSON))
                case 429, 502, 503, 504: return .retry(reason, after: response.headers.retryAfter())
                default: return .refused(reason)
                }
            }
        } catch is TimedOut {
            return .retry("the collector did not answer within \(self.settings.timeout)", after: nil)
        } catch {
            try Task.checkCancellation()
            return .retry(NetworkFailure(error, hiding: nil).message, after: nil)
        }
    }

    /// Once for each series of failures.
    private func warn(_ reason: String) {
        guard !self.isFailing.exchange(true, ordering: .relaxed) else { return }
        self.logger.warning(
            "cannot export spans", metadata: ["endpoint": "\(self.settings.endpoint)", "reason": "\(reason)"])
    }

    private static func count(_ spans: Int, as result: String) {
        Counter(label: "meshnode_agent_spans_total", dimensions: [("result", result)]).increment(by: spans)
    }
}
