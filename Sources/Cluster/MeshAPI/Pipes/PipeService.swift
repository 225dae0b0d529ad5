public import MeshCore
internal import Synchronization

/// One end of an ordered stream of messages in both directions. Nothing in it is stored.
public struct Pipe: Sendable {
    public let incoming: MessageQueue
    public let outgoing: MessageQueue

    public init(incoming: MessageQueue = MessageQueue(), outgoing: MessageQueue = MessageQueue()) {
        self.incoming = incoming
        self.outgoing = outgoing
    }

    /// Waits while the other end is far behind, and throws once it has gone.
    public func send(_ message: [UInt8]) async throws { try await self.outgoing.send(message) }

    /// Nil after the other end's last message. Throws `unavailable` if the connection between the nodes broke.
    public func receive() async throws -> [UInt8]? { try await self.incoming.receive(countMax: 1).first }

    fileprivate func close(throwing error: MeshError? = nil) {
        self.incoming.finish(throwing: error)
        self.outgoing.finish(throwing: error)
    }
}

/// Connects a task on any node to a handler on this one, over the mesh's encrypted streams.
///
/// A pipe between two nodes is one request that lasts as long as the handler, so both ends learn of a broken
/// connection. Messages travel in further requests, one at a time in each direction. A pipe lasts at most a day,
/// and breaks if a full end is not read for 90 s.
public final class PipeService: MeshService {
    /// Serves one pipe. It is cancelled when the other end has gone.
    public typealias Handler = @Sendable (_ request: [UInt8], Pipe) async -> Void

    /// The first byte of a request, which is followed by the pipe's number.
    private enum Verb: UInt8 { case open, push, close, probe }

    private final class End: Sendable {
        let pipe: Pipe
        /// The start of a message that did not fit into one request.
        let partial = Mutex<[UInt8]>([])
        /// At the opening end: the handler has started. At the handler's end: the opening end has left.
        let event = MessageQueue()

        init(pipe: Pipe) { self.pipe = pipe }
    }

    private static let life = Duration.seconds(24 * 3600)
    /// A node drops an answer that it cannot queue, although the connection stays up. These two detect that.
    private static let pushTimeout = Duration.seconds(90)
    private static let probePeriod = Duration.seconds(15)
    private static let pushBytesMax = 256 << 10

    public let name: String
    private let mesh: any MeshClient
    private let handler: Handler
    private let ends = Mutex<[UInt64: End]>([:])

    public init(name: String, mesh: any MeshClient, handler: @escaping Handler) {
        self.name = name
        self.mesh = mesh
        self.handler = handler
    }

    /// Starts the handler on `node`, which may be this one, and cancels it when `body` returns.
    public func withPipe<Result>(
        to node: NodeID, request: [UInt8], _ body: (Pipe) async throws -> Result
    ) async throws -> Result {
        let pipe = Pipe()
        // Not a child task, so that `body` need not wait for the handler to stop.
        let other = Task {
            guard node == self.mesh.localNode else { return await self.open(pipe, request, on: node) }
            await self.handler(request, Pipe(incoming: pipe.outgoing, outgoing: pipe.incoming))
            pipe.close()
        }
        defer {
            pipe.close()
            other.cancel()
        }
        return try await body(pipe)
    }

    public func receive(notice: [UInt8]) {}

    public func answer(_ request: [UInt8]) async -> [UInt8] {
        guard request.count >= 9, let verb = Verb(rawValue: request[0]) else { return [] }
        let number = Self.integer(request[1..<9])
        let rest = request[9...]
        switch verb {
        case .open: await self.serve(number, rest)
        case .push: await self.deliver(rest, to: number)
        case .close: self.ends.withLock { $0[number] }?.event.finish()
        case .probe:
            let exists = self.ends.withLock { $0[number] != nil }
            return exists ? [1] : []
        }
        return []
    }

    private func open(_ pipe: Pipe, _ request: [UInt8], on node: NodeID) async {
        let number = UInt64.random(in: 0 ... .max)
        let end = End(pipe: pipe)
        self.ends.withLock { $0[number] = end }
        defer { self.ends.withLock { $0[number] = nil } }
        let local = self.mesh.localNode
        let call = Task {
            do {
                try await self.send(.open, number, Self.bytes(local.high) + Self.bytes(local.low) + request, to: node)
                pipe.close()
            } catch {
                pipe.close(throwing: error as? MeshError ?? MeshError(.unavailable, "the stream was closed"))
            }
            end.event.finish()
        }
        let watchdog = Task {
            try await self.untilLost(number, on: node)
            call.cancel()
        }
        defer { watchdog.cancel() }
        // Requests may overtake each other, so none is sent before the handler has started, even after a cancel.
        await Task { _ = try? await end.event.receive() }.value
        await self.pump(pipe, number, to: node)
        await Task { try? await self.send(.close, number, [], to: node) }.value
        await withTaskCancellationHandler {
            await call.value
        } onCancel: {
            call.cancel()
        }
    }

    /// Returns once the other end has gone without notice. A single miss may be an end that is just opening or closing.
    private func untilLost(_ number: UInt64, on node: NodeID) async throws {
        let probe: [UInt8] = [Verb.probe.rawValue] + Self.bytes(number)
        var misses = 0
        while misses < 2 {
            try await Task.sleep(for: Self.probePeriod)
            let answer = try? await self.mesh.request(probe, of: self.name, on: node, timeout: Self.probePeriod)
            if let answer { misses = answer.isEmpty ? misses + 1 : 0 }
        }
    }

    private func serve(_ number: UInt64, _ body: ArraySlice<UInt8>) async {
        guard body.count >= 16 else { return }
        let peer = NodeID(high: Self.integer(body.prefix(8)), low: Self.integer(body.dropFirst(8).prefix(8)))
        let end = End(pipe: Pipe())
        self.ends.withLock { $0[number] = end }
        defer { self.ends.withLock { $0[number] = nil } }
        await withTaskGroup(of: Bool.self) { group in
            group.addTask {
                await self.handler(Array(body.dropFirst(16)), end.pipe)
                end.pipe.close()
                return false
            }
            group.addTask {
                guard (try? await self.send(.push, number, [], to: peer)) != nil else { return true }
                await self.pump(end.pipe, number, to: peer)
                return true
            }
            group.addTask {
                _ = try? await end.event.receive()
                return true
            }
            group.addTask {
                try? await self.untilLost(number, on: peer)
                return true
            }
            while await group.next() == false {}
            group.cancelAll()
        }
    }

    /// Sends the outgoing messages until there are no more. Each piece has its length, doubled, plus 1 if more follows.
    private func pump(_ pipe: Pipe, _ number: UInt64, to node: NodeID) async {
        do {
            while case let messages = try await pipe.outgoing.receive(), !messages.isEmpty {
                var batch: [UInt8] = []
                for message in messages {
                    var rest = message[...]
                    repeat {
                        let piece = rest.prefix(Self.pushBytesMax)
                        rest = rest.dropFirst(piece.count)
                        batch += Self.bytes(UInt64(piece.count * 2 + (rest.isEmpty ? 0 : 1))) + piece
                        guard batch.count >= Self.pushBytesMax else { continue }
                        try await self.send(.push, number, exchange(&batch, with: []), to: node)
                    } while !rest.isEmpty
                }
                if !batch.isEmpty { try await self.send(.push, number, batch, to: node) }
            }
        } catch {
            pipe.close(throwing: error as? MeshError)
        }
    }

    private func deliver(_ batch: ArraySlice<UInt8>, to number: UInt64) async {
        guard let end = self.ends.withLock({ $0[number] }) else { return }
        var rest = batch
        var messages = [[UInt8]]()
        while rest.count >= 8 {
            let head = Self.integer(rest.prefix(8))
            let piece = rest.dropFirst(8).prefix(Int(head / 2))
            rest = rest.dropFirst(8 + piece.count)
            end.partial.withLock { partial in
                partial += piece
                if head % 2 == 0 { messages.append(exchange(&partial, with: [])) }
            }
        }
        if batch.isEmpty { end.event.finish() }
        for message in messages {
            do { try await end.pipe.incoming.send(message) } catch { return }
        }
    }

    private func send(_ verb: Verb, _ number: UInt64, _ body: [UInt8], to node: NodeID) async throws {
        let timeout = verb == .open ? Self.life : Self.pushTimeout
        _ = try await self.mesh.request(
            [verb.rawValue] + Self.bytes(number) + body, of: self.name, on: node, timeout: timeout)
    }

    private static func bytes(_ value: UInt64) -> [UInt8] {
        (0..<8).map { UInt8(truncatingIfNeeded: value >> (56 - 8 * $0)) }
    }

    private static func integer(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
}
