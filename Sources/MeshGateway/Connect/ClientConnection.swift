internal import HTTPTypes
internal import HummingbirdCore
internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import NIOCore
internal import Synchronization

/// Serves the requests of one client's WebSocket.
///
/// The calls and sends of one message go to the mesh together, on the event loop, and their answers come back as
/// callbacks. Every other request gets a task, and takes the way of an HTTP request.
final class ClientConnection: Sendable {
    private typealias Job = @Sendable () async -> Void

    private static let messageBytesMax = 2 << 20
    /// The time that a stream has for its last events when the node stops.
    private static let shutdownGrace = Duration.milliseconds(250)

    private let login: ConnectionLogin
    private let service: RequestService
    private let open = Mutex(OpenRequests())
    /// The metrics of the calls and sends that succeed, by route.
    private let successes = Mutex<[String: RequestMetrics.Series]>([:])
    private let outbox = MessageQueue(bytesMax: 4 << 20)
    /// Each job holds a place of the connection or of the listener, so the stream needs no limit of its own.
    private let jobs = AsyncStream.makeStream(of: Job.self)

    init(_ login: ConnectionLogin) {
        self.login = login
        self.service = login.connection.service
    }

    func serve(_ socket: WebSocket) async {
        let limits = [
            "window": OpenRequests.window, "waiting": OpenRequests.waitingMax, "body_bytes": FrameRequest.bodyBytesMax,
        ]
        self.outbox.append(JSON.encode(limits))
        socket.onShutdown { [weak self] in
            guard let self else { return }
            self.jobs.continuation.yield { await self.stop() }
        }
        let sending = socket.sendAndClose(from: self.outbox, writeTimeout: self.service.limits.writeTimeout)
        await withDiscardingTaskGroup { group in
            group.addTask { await self.read(socket) }
            for await job in self.jobs.stream { group.addTask { await job() } }
        }
        try? await socket.wait(for: sending)
    }

    private func read(_ socket: WebSocket) async {
        // While the client does not read its answers, this does not read its requests.
        let dispatch: @Sendable ([UInt8]) -> [UInt8] = { message in
            guard !self.outbox.isFull else { return message }
            return self.receive(message)
        }
        while let messages = try? await socket.receive(dispatching: dispatch), !messages.isEmpty {
            for message in messages where (try? await self.outbox.waitForRoom()) != nil {
                var rest = self.receive(message)
                while !rest.isEmpty { rest = self.receive(await self.takeToken(of: rest)) }
            }
        }
        self.endAll()
    }

    /// Takes the token in the first line. Returns the other lines, unless the token is refused.
    private func takeToken(of message: [UInt8]) async -> [UInt8] {
        let line = message.prefix { $0 != 0x0A }
        guard case .token(let token)? = try? ClientFrame(Array(line)) else { return [] }
        do {
            // The reader's task would keep the memory of the check for as long as the connection is open.
            let (answer, keepsRequests) = try await inOwnTask { try await self.login.accept(token) }
            for id in self.open.withLock({ keepsRequests ? [] : $0.ids }) {
                self.outbox.append(ResponseFrame(id).end("broken"))
                self.cancel(id)
            }
            self.outbox.append(answer)
            return Array(message[line.endIndex...])
        } catch {
            self.outbox.append(HTTPFailure(unexpected: error).body)
            self.outbox.finish()
            return []
        }
    }

    /// Returns the lines from the first token on. Checking a token takes a task, and the frames behind it must wait.
    private func receive(_ message: [UInt8]) -> [UInt8] {
        var rest: [UInt8] = []
        self.receive(message, rest: &rest)
        return rest
    }

    private func receive(_ message: [UInt8], rest: inout [UInt8]) {
        guard message.count <= Self.messageBytesMax else {
            return self.abort(MeshError(.tooLarge, "a message has more than \(Self.messageBytesMax) bytes"))
        }
        let isStranger = self.login.allowance != nil
        let lane = self.service.router.messageLane
        let credential = lane?.current(self.login.credential)
        let start = ContinuousClock.now
        var batch: [(id: UInt64, submission: Submission)] = []
        defer { self.submit(batch) }
        for line in message.split(separator: 0x0A) {
            let frame: ClientFrame
            do { frame = try ClientFrame(Array(line)) } catch { return self.abort(error) }
            switch frame {
            case .token:
                rest += message[line.startIndex...]
                return
            case .request(let id, _) where isStranger:
                self.outbox.append(ResponseFrame.failure(id, Authenticator.missingCredential))
            case .invalid(let id, let error): self.outbox.append(ResponseFrame.failure(id, error))
            case .read(let id, let frames):
                if case .task(let exchange) = self.open.withLock({ $0[id] }) { exchange.confirm(frames: frames) }
            case .cancel(let id):
                // Only a call that has been submitted can be abandoned.
                self.submit(exchange(&batch, with: []))
                self.cancel(id)
            case .request(let id, let request):
                guard self.open.withLock({ $0[id] == nil }) else {
                    return self.abort(MeshError(.invalidArgument, "the id \(id) is that of an open request"))
                }
                guard let admitted = credential.flatMap({ lane?.admit(request, from: $0) }) else {
                    self.route(request, as: id)
                    continue
                }
                guard self.take(id, request, heldBy: .mesh(admitted.message.path, number: nil)) else { continue }
                batch.append((id, self.submission(of: admitted, as: id, since: start)))
            }
        }
    }

    /// False if the request has been refused.
    private func take(_ id: UInt64, _ request: FrameRequest, heldBy holder: OpenRequests.Holder) -> Bool {
        guard let refusal = self.open.withLock({ $0.open(id, request, heldBy: holder) }) else { return true }
        self.outbox.append(ResponseFrame.failure(id, refusal))
        return false
    }

    // MARK: Calls and sends

    private func submit(_ batch: [(id: UInt64, submission: Submission)]) {
        guard !batch.isEmpty, let lane = self.service.router.messageLane else { return }
        let numbers = lane.intake.submit(batch.map(\.submission))
        self.open.withLock { open in
            for ((id, submission), number) in zip(batch, numbers) where submission.isCall {
                if case .mesh(let path, _) = open[id] { open[id] = .mesh(path, number: number) }
            }
        }
    }

    private func submission(of admitted: MessageLane.Admitted, as id: UInt64, since start: ContinuousClock.Instant)
        -> Submission
    {
        let answer = MessageAnswer(to: admitted.message, isCall: admitted.isCall)
        let metrics = RequestMetrics(registry: self.service.metrics)
        return Submission(admitted.message, isCall: admitted.isCall) { result in
            if case .succeeded(let reply) = result, reply.body.count <= ResponseFrame.partBytesMax, !self.outbox.isFull
            {
                let (headers, body) = answer.parts(of: reply)
                self.series(of: answer, in: metrics).record(since: start)
                return self.end(id, with: ResponseFrame.whole(id, status: answer.status, headers: headers, body: body))
            }
            let exchange = FrameExchange()
            let isOpen = self.open.withLock { open in
                open[id] = .task(exchange)
                return open[id] != nil
            }
            guard isOpen else { return }
            self.respond(as: id, in: exchange) {
                let response: Response
                do {
                    switch result {
                    case .succeeded(let reply): response = answer.response(with: reply)
                    case .unfinished(let finish): response = answer.response(with: try await finish())
                    }
                } catch { response = HTTPFailure(unexpected: error).response }
                metrics.record(answer.label, status: response.status.code, since: start)
                return response
            }
        }
    }

    private func series(of answer: MessageAnswer, in metrics: RequestMetrics) -> RequestMetrics.Series {
        if let known = self.successes.withLock({ $0[answer.label] }) { return known }
        let series = metrics.series(answer.label, status: answer.status.code)
        self.successes.withLock { $0[answer.label] = series }
        return series
    }

    // MARK: Other requests

    private func route(_ frame: FrameRequest, as id: UInt64) {
        guard let permit = self.service.framePlaces.take() else {
            let refusal = MeshError(
                .overloaded, "this listener has \(RequestService.framesMax) open requests, which is its limit",
                hint: "retry later, or ask another node", retryAfter: .seconds(1))
            return self.outbox.append(ResponseFrame.failure(id, refusal))
        }
        let exchange = FrameExchange()
        guard self.take(id, frame, heldBy: .task(exchange)) else { return }
        // A later frame may bring another credential.
        let (authority, headers) = (self.login.authority, self.login.headers)
        self.respond(as: id, in: exchange, holding: permit) {
            var head = HTTPRequest(
                method: frame.method, scheme: "http", authority: authority, path: frame.target,
                headerFields: frame.headers)
            for name in [.authorization, .namespace, .forwardedProto] as [HTTPField.Name] {
                head.headerFields[name] = headers[name]
            }
            head.headerFields[.contentLength] = String(frame.body.count)
            let request = Request(head: head, body: RequestBody(buffer: ByteBuffer(bytes: frame.body)))
            do {
                let response = try await self.service.router.respond(
                    to: request, Exchange(request, on: nil, frame: exchange, logger: self.service.logger))
                return frame.method == .head ? Response(status: response.status, headers: response.headers) : response
            } catch { return HTTPFailure(unexpected: error).response }
        }
    }

    private func respond(
        as id: UInt64, in exchange: FrameExchange, holding permit: Permits.Permit? = nil,
        with response: @escaping @Sendable () async -> Response
    ) {
        self.jobs.continuation.yield {
            await exchange.run {
                let response = await response()
                if self.handOver(response, as: id, in: exchange) { return }
                let last = await FrameWriter.write(
                    response, as: id, of: exchange, to: self.outbox, timeout: self.service.limits.writeTimeout)
                self.end(id, with: last)
            }
            permit?.release()
        }
    }

    /// Leaves the body to a listener, if the route has offered one. The request's task can then end.
    private func handOver(_ response: Response, as id: UInt64, in exchange: FrameExchange) -> Bool {
        guard exchange.takeover != nil, response.body.contentLength == nil else { return false }
        let loop = self.login.connection.channel.eventLoop
        var head = ResponseFrame(id)
        head.add(status: response.status, headers: response.headers)
        self.outbox.append(head.end("more"))
        let outlet = EventListener.Outlet(
            loop: loop, timeout: self.service.limits.writeTimeout, isFull: { self.outbox.isFull },
            write: { self.outbox.append(ResponseFrame.part(id, $0)) },
            close: { self.end(id, with: ResponseFrame(id).end($0 ? "broken" : nil)) })
        exchange.startListener(at: outlet)
        return true
    }

    // MARK: Ending

    /// The place is free before the client hears of it, since the client then uses it again.
    private func end(_ id: UInt64, with frame: [UInt8]) {
        let isLast = self.open.withLock { open in
            if open.close(id) != nil { self.outbox.append(frame) }
            return open.isStopping && open.isEmpty
        }
        if isLast { self.outbox.finish() }
    }

    private func cancel(_ id: UInt64) {
        let (holder, isLast) = self.open.withLock { ($0.close(id), $0.isStopping && $0.isEmpty) }
        switch holder {
        case .mesh(let path, let number?): self.service.router.messageLane?.intake.abandon(number, to: path)
        case .task(let exchange): exchange.hangUp()
        case .mesh, nil: break
        }
        if isLast { self.outbox.finish() }
    }

    /// Inlined, its temporary values would enlarge the frame of the reader, which every idle connection holds.
    @inline(never)
    private func endAll() {
        self.outbox.finish()
        for id in self.open.withLock({ $0.ids }) { self.cancel(id) }
        self.jobs.continuation.finish()
    }

    private func abort(_ error: MeshError) {
        self.outbox.append(HTTPFailure(error).body)
        self.outbox.finish()
    }

    /// Ends the streams, and the connection after its other requests. The server limits how long that may take.
    private func stop() async {
        self.open.withLock { $0.isStopping = true }
        while !self.open.withLock({ $0.isEmpty }), (try? await Task.sleep(for: Self.shutdownGrace)) != nil {
            for case .task(let exchange)? in self.open.withLock({ open in open.ids.map { open[$0] } })
            where exchange.isStreaming { exchange.hangUp() }
        }
        self.outbox.finish()
    }
}
