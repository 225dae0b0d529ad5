internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshModels
internal import MeshRuns
internal import MeshSupport
internal import NIOCore

/// Passes a request to a served model, and its response back. Only errors, the usage and custom tools are parsed.
struct ServedCall: Sendable {
    /// Keeps `ServedModels.post` open after the route's handler has returned, since the body is written later.
    ///
    /// Releasing it stops the generation, also if the caller has gone and the body is never written.
    private final class Loan: Sendable {
        private let responses: AsyncThrowingStream<ServedResponse, any Error>
        private let end: AsyncStream<Void>.Continuation
        private let task: Task<Void, Never>

        init(_ call: ServedCall, path: String, body: [UInt8], contentType: String) {
            let (responses, lend) = AsyncThrowingStream.makeStream(of: ServedResponse.self)
            let (ended, end) = AsyncStream.makeStream(of: Void.self)
            self.responses = responses
            self.end = end
            self.task = Task {
                do {
                    try await call.models.post(path, body: body, contentType: contentType, to: call.model) { response in
                        lend.yield(response)
                        for await _ in ended {}
                    }
                    lend.finish()
                } catch {
                    lend.finish(throwing: error)
                }
            }
        }

        deinit { self.task.cancel() }

        /// Returns the response, or throws what `post` has thrown.
        func response() async throws -> ServedResponse {
            for try await response in self.responses { return response }
            throw CancellationError()
        }

        /// Reads the body, and ends the loan however that goes.
        func reading<Result>(_ read: () async throws -> Result) async rethrows -> Result {
            defer { self.end.finish() }
            return try await withTaskCancellationHandler(operation: read, onCancel: { self.task.cancel() })
        }
    }

    /// The size limit for a whole response, and for one event of a stream.
    private static let bytesMax = 64 << 20

    let models: any ServedModels
    let model: String
    let service: AgentService

    func response(to request: RoutedRequest, at path: String) async throws -> Response {
        let caller = self.service.caller
        let json = request.isForm ? [] : request.body
        let user = caller.userTokensPerDay == nil ? nil : self.service.user(Self.user(in: json))
        try await self.service.budgets.checkBudget(of: user)
        let payer = ModelCaller(caller, priority: try Self.priority(of: request))
        let type = (request.isForm ? request.headers[.contentType] : nil) ?? "application/json"
        let adapter = path == "/v1/chat/completions" ? CustomToolAdapter(request: json) : nil
        let loan = ModelCaller.$current.withValue(payer) {
            Loan(self, path: path, body: adapter?.request ?? request.body, contentType: type)
        }
        let response = try await loan.response()
        let isSuccess = (200..<300).contains(response.status)
        if isSuccess, response.contentType.hasPrefix(EventStream.contentType) {
            return .eventStream { stream in
                var meter = TokenMeter(request: json)
                var failure = (any Error)?.none
                do {
                    try await loan.reading {
                        try await self.forward(response, at: path, through: adapter, to: &stream, &meter)
                    }
                } catch {
                    failure = error
                }
                // Also for a caller that has hung up.
                await self.count(meter.usage, for: payer, user: user)
                guard let failure else { return }
                guard path == AnthropicDialect.path else { return try await stream.send(failure: failure) }
                try await stream.send("error", json: AnthropicDialect.body(of: HTTPFailure(unexpected: failure)))
            }
        }
        var bytes: [UInt8] = []
        try await loan.reading { while let next = try await response.next() { try self.append(next, to: &bytes) } }
        guard isSuccess else { throw self.failure(status: response.status, body: bytes, at: path) }
        var meter = TokenMeter(request: json)
        let isSpeech = path == "/v1/audio/speech"
        if !isSpeech { meter.add(response: bytes) }
        if path != AnthropicDialect.countingPath { await self.count(meter.usage, for: payer, user: user) }
        if let adapter { bytes = adapter.completion(bytes) }
        // A transcript may be plain text. No engine may serve a page at the node's origin.
        let isMedia = ["audio/", "text/plain", "text/vtt"].contains(where: response.contentType.hasPrefix)
        let shown =
            isMedia && path.hasPrefix("/v1/audio/")
            ? response.contentType : isSpeech ? "application/octet-stream" : "application/json"
        return Response(
            status: .ok, headers: [.contentType: shown], body: ResponseBody(byteBuffer: ByteBuffer(bytes: bytes)))
    }

    private func count(_ usage: Usage, for payer: ModelCaller, user: String?) async {
        ModelCaller.$current.withValue(payer) {
            self.service.engine.capacity.count(usage, of: self.model, isPriced: false)
        }
        guard self.service.budgets.hasBudget(for: user) else { return }
        await self.service.budgets.charge(tokens: usage.tokensIn + usage.tokensOut, for: user)
    }

    static func priority(of request: RoutedRequest) throws(MeshError) -> Int {
        let text = HTTPField.Name("Meshnode-Priority").flatMap { request.headers[$0] } ?? "normal"
        guard let priority = ["high": 10, "normal": 0, "low": -10][text] ?? Int(text), -1_000...1_000 ~= priority else {
            throw MeshError(
                .invalidArgument, "Meshnode-Priority is high, normal, low, or a whole number from -1000 to 1000")
        }
        return priority
    }

    private static func user(in body: [UInt8]) -> String? {
        let json = try? JSON.decode(JSONValue.self, from: body)
        return [json?["user"], json?["safety_identifier"]].compactMap { $0?.string ?? $0?.integer?.description }
            .first { !$0.isEmpty }
    }

    /// Writes whole events only, because a keep-alive comment or an error may follow any write.
    private func forward(
        _ response: ServedResponse, at path: String, through adapter: CustomToolAdapter?, to stream: inout EventStream,
        _ meter: inout TokenMeter
    ) async throws {
        var adapter = adapter
        let lineFeed = UInt8(ascii: "\n")
        let carriageReturn = UInt8(ascii: "\r")
        var pending: [UInt8] = []
        while let bytes = try await response.next() {
            let fresh = pending.count
            try self.append(bytes, to: &pending)
            let end = (fresh..<pending.count).last { index in
                pending[index] == lineFeed && pending[..<index].suffix(2).last { $0 != carriageReturn } == lineFeed
            }
            guard let end else { continue }
            meter.add(events: pending[...end])
            try await stream.write(self.text(of: pending[...end], at: path, through: &adapter))
            pending.removeFirst(end + 1)
        }
        guard !pending.isEmpty else { return }
        pending += [lineFeed, lineFeed]
        try await stream.write(self.text(of: pending[...], at: path, through: &adapter))
    }

    /// What the client gets for whole events. Throws an overflow that the engine reports inside its stream.
    private func text(of bytes: ArraySlice<UInt8>, at path: String, through adapter: inout CustomToolAdapter?) throws
        -> String
    {
        let text = String(decoding: bytes, as: UTF8.self)
        guard adapter != nil || bytes.firstRange(of: "\"error\"".utf8) != nil else { return text }
        var parser = EventParser(bytesMax: bytes.count)
        let events = (try? parser.feed(bytes)) ?? []
        for event in events where (try? JSON.decode(JSONValue.self, from: event.data))?.member("error") != nil {
            guard ContextOverflow(in: event.data) != nil else { continue }
            throw self.failure(status: 400, body: event.data, at: path)
        }
        return try events.isEmpty ? text : adapter?.events(events) ?? text
    }

    private func append(_ bytes: [UInt8], to buffer: inout [UInt8]) throws(HTTPFailure) {
        guard buffer.count + bytes.count <= Self.bytesMax else {
            throw HTTPFailure(
                .badGateway, "model_response_too_large",
                "the engine of '\(self.model)' sent more than \(Self.bytesMax >> 20) MiB in one piece",
                hint: "ask for less at once")
        }
        buffer += bytes
    }

    /// Engines have error bodies of their own: a number as `code`, a string as `error`, or plain text.
    private func failure(status: Int, body: [UInt8], at path: String) -> HTTPFailure {
        let error = (try? JSON.decode(JSONValue.self, from: body)).map { $0["error"] ?? $0 }
        let message = excerpt(of: error.map { Array(($0["message"] ?? $0).text.utf8) } ?? body, hiding: nil)
        if status != 429, let overflow = ContextOverflow(in: body) {
            return Self.failure(of: overflow, message: message, at: path)
        }
        return HTTPFailure(
            (400..<600).contains(status) ? HTTPResponse.Status(code: status) : .badGateway,
            error?["code"]?.string ?? error?["type"]?.string ?? "engine_error",
            message.isEmpty ? "the engine of '\(self.model)' answered HTTP \(status)" : message,
            hint: status == 404 || status == 501 ? "check that the engine of '\(self.model)' has \(path)" : "",
            headers: status == 429 || status == 503 ? [.retryAfter: "1"] : [:])
    }

    /// Clients compact their conversation only for their own API's error: OpenAI's code, or Anthropic's words.
    private static func failure(of overflow: ContextOverflow, message: String, at path: String) -> HTTPFailure {
        var words = "prompt is too long"
        if let tokens = overflow.tokens, let limit = overflow.tokensMax {
            words += ": \(tokens) tokens > \(limit) maximum"
        }
        let needsWords = path.hasPrefix(AnthropicDialect.path) && !message.contains("prompt is too long")
        return HTTPFailure(.badRequest, "context_length_exceeded", needsWords ? "\(words); \(message)" : message)
    }
}
