internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshModels
internal import Metrics
internal import NIOCore
internal import NIOHTTP1

/// The end of a pipe at a replica's node: posts the request to the engine, and sends its response back.
struct EngineProxy: Sendable {
    /// The first line of a pipe's request. The body follows it, or if it is large, is the pipe's first message.
    struct Call: Codable {
        static let inlineBytesMax = 256 << 10

        var replica: Int
        var path: String
        var traceparent: String?
        var contentType: String
    }

    /// The first byte of each message to the caller.
    enum Tag: UInt8 {
        /// The status, a space and the content type.
        case head
        case data, end
        /// The replica takes no requests. The engine has not seen this one.
        case refused
        /// With the reason.
        case failed
    }

    /// A request waits so long for the test of a suspect engine, which usually passes after a caller's bad requests.
    private static let testWait = Duration.seconds(1)

    let supervisor: Supervisor
    let http: HTTPClient

    func serve(_ request: [UInt8], _ pipe: Pipe) async {
        let line = request.prefix { $0 != 0x0A }
        guard let call = try? JSON.decode(Call.self, from: line), let replica = self.supervisor[call.replica],
            await replica.faults.isCleared(within: Self.testWait), let port = replica.beginRequest()
        else {
            try? await pipe.send([Tag.refused.rawValue])
            return
        }
        var counter = TokenCounter()
        var began = ContinuousClock.now
        defer {
            let tokens = counter.tokens
            replica.endRequest(tokens: tokens, duration: .now - began)
            Counter(label: "meshnode_serving_tokens_total", dimensions: [("model", replica.deployment.name)])
                .increment(by: tokens)
        }
        do {
            var body = Array(request.dropFirst(line.count + 1))
            if body.isEmpty { body = try await pipe.receive() ?? [] }
            var sent = EngineFaults.Sample(
                path: call.path, contentType: call.contentType, body: body)
            let posted = ContinuousClock.now
            let response = try await self.post(sent, trace: call.traceparent, to: port, faults: replica.faults)
            let status = Int(response.status.code)
            let isAccepted = 200..<300 ~= status
            if !isAccepted { replica.faults.record(status: status, of: sent) }
            let type = response.headers.first(name: "content-type") ?? "application/json"
            // The head waits for the first bytes, because the caller can try another replica until it has them.
            var head: [UInt8]? = [Tag.head.rawValue] + "\(status) \(type)".utf8
            var buffers = response.body.makeAsyncIterator()
            while true {
                // An error of the pipe is the caller's, so only this read counts against the engine.
                let next: ByteBuffer?
                do { next = try await buffers.next() } catch {
                    if isAccepted, !Task.isCancelled { replica.faults.recordBrokenAnswer(at: call.path) }
                    throw error
                }
                guard let buffer = next else { break }
                if isAccepted { replica.faults.recordProgress() }
                if let head = head.take() {
                    if type.hasPrefix("text/event-stream") || type.hasPrefix("application/x-ndjson") { began = .now }
                    try await pipe.send(head)
                }
                counter.add(buffer.readableBytesView)
                try await pipe.send([Tag.data.rawValue] + buffer.readableBytesView)
            }
            sent.duration = .now - posted
            if isAccepted { replica.faults.record(status: status, of: sent) }
            if let head { try await pipe.send(head) }
            try await pipe.send([Tag.end.rawValue])
        } catch {
            try? await pipe.send([Tag.failed.rawValue] + NetworkFailure(error, hiding: nil).message.utf8)
        }
    }

    private func post(_ request: EngineFaults.Sample, trace: String?, to port: Int, faults: EngineFaults) async throws
        -> HTTPClientResponse
    {
        var post = HTTPClientRequest(url: "http://127.0.0.1:\(port)\(request.path)")
        post.method = .POST
        post.headers = ["Content-Type": request.contentType]
        if let trace { post.headers.add(name: "traceparent", value: trace) }
        post.body = .bytes(ByteBuffer(bytes: request.body))
        do { return try await self.http.execute(post, deadline: .distantFuture) } catch {
            if !Task.isCancelled { faults.recordFailure(at: request.path) }
            throw error
        }
    }
}

/// Counts the tokens of a response without parsing it: its `usage` or Ollama's count if it has one, and otherwise its events.
struct TokenCounter {
    private static let tailBytes = 2_048

    private var events = 0
    private var lineLength = 0
    private var tail: [UInt8] = []

    mutating func add(_ bytes: some Collection<UInt8>) {
        for byte in bytes {
            // Only the line of an event has a brace after "data: ".
            if self.lineLength == 6, byte == UInt8(ascii: "{") { self.events += 1 }
            self.lineLength = byte == 0x0A ? 0 : self.lineLength + 1
        }
        self.tail += bytes.suffix(Self.tailBytes)
        if self.tail.count > 4 * Self.tailBytes { self.tail.removeFirst(self.tail.count - Self.tailBytes) }
    }

    var tokens: Int {
        let tail = String(decoding: self.tail.suffix(Self.tailBytes), as: UTF8.self)
        let fields = [#""completion_tokens":"#, #""output_tokens":"#, #""eval_count":"#].lazy.compactMap {
            tail.ranges(of: $0).last
        }
        guard let field = fields.first else { return self.events }
        return Int(tail[field.upperBound...].drop { $0 == " " }.prefix(9).prefix { $0.isNumber }) ?? self.events
    }
}
