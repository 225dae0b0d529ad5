internal import MeshCore
internal import Metrics
internal import NIOCore

/// What a connection tells the streams it belongs to. Called on their event loop.
protocol StreamOwner: AnyObject {
    var context: StreamContext { get }
    var outboxes: Outboxes { get }
    var counters: StreamCounters { get }
    /// Somebody proved its key on a connection that it opened: nil lets it in.
    func judge(_ peer: SecuredPeer, on connection: StreamConnection) -> StreamRefusal?
    /// The same for a peer that this node dialled.
    func welcomes(_ peer: SecuredPeer) -> Bool
    func opened(_ connection: StreamConnection)
    func received(_ frames: [PeerFrame], on connection: StreamConnection)
    /// Exactly once per connection, opened or not.
    func ended(_ connection: StreamConnection, because end: StreamEnd)
}

/// Bytes of all streams of a node together, handshakes included.
struct StreamCounters: Sendable {
    let received = Counter(label: "meshnode_stream_bytes_received_total")
    let sent = Counter(label: "meshnode_stream_bytes_sent_total")
    let opened = Counter(label: "meshnode_streams_opened_total")
    let broken = Counter(label: "meshnode_streams_broken_total")
}

enum StreamEnd: Error, Sendable {
    /// Refused, by the other side or by this one.
    case refused(StreamRefusal)
    /// The other side closed on purpose.
    case goodbye
    /// This side closed on purpose.
    case closedHere
    /// The connection broke: a reset, an end without goodbye, or silence.
    case broken
}

/// One TCP connection: handshake, then records. Runs on one event loop; what is sent then goes through its writer, from any thread.
final class StreamConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    static let handshakeTimeout = TimeAmount.seconds(5)
    /// Before a static key is proven nobody gets more memory than this.
    private static let handshakePacketMax = 1024
    /// For the first packet, which shows the key of the mesh: it is sent as soon as the connection stands.
    private static let strangerTimeout = TimeAmount.seconds(2)
    /// Membership frames of one peer that wait to be taken in; past it nothing more is read from the peer.
    private static let waitingBytesMax = 1 << 20

    /// A ping gets no answer if something was sent so shortly before: that is on its way, and serves as well.
    private static let pongPause = Duration.milliseconds(100)

    private enum Phase {
        case initiating(InitiatorHandshake)
        case responding(ResponderHandshake)
        /// Initiator: everything is sent, the responder's verdict is awaited.
        case awaitingVerdict(SecuredPeer)
        case open
        case ended
    }

    let isInitiator: Bool
    private(set) var peer: (id: NodeID, hello: Hello)?
    private(set) var lastReceived: Instant
    private let began: Instant
    /// When frames, not mere keepalives, came.
    private var lastTaken: Instant
    private(set) var isWantedByPeer = false
    /// What this side's last keepalive said.
    private var isWantedHere = false

    private let owner: any StreamOwner
    private let counters: StreamCounters
    private var phase: Phase
    private var context: ChannelHandlerContext?
    private var inbound = ByteBuffer()
    private var opener: RecordOpener?
    /// Once the peer is known.
    private(set) var writer: StreamWriter?
    private var timeout: Scheduled<Void>?
    private var waitingBytes = 0
    private var isPaused = false
    private var end: StreamEnd?

    /// The side that connects, under one key of the ring.
    convenience init(initiatingUnder key: MeshKey, owner: any StreamOwner) {
        self.init(.initiating(InitiatorHandshake(owner.context, key: key)), isInitiator: true, owner: owner)
    }

    /// The side that was connected to.
    convenience init(respondingFor owner: any StreamOwner) {
        self.init(.responding(ResponderHandshake(owner.context)), isInitiator: false, owner: owner)
    }

    private init(_ phase: Phase, isInitiator: Bool, owner: any StreamOwner) {
        self.isInitiator = isInitiator
        self.owner = owner
        self.counters = owner.counters
        self.phase = phase
        let now = Instant.now()
        self.lastReceived = now
        self.began = now
        self.lastTaken = now
    }

    /// The other end of an accepted connection holds a key of the mesh.
    var hasShownKey: Bool { if case .responding(let handshake) = self.phase { handshake.hasBegun } else { true } }
    /// The network has taken us to the other end.
    var isConnected: Bool { self.context?.channel.isActive ?? false }
    var isOpen: Bool { if case .open = self.phase { true } else { false } }
    var remoteAddress: String { self.context?.remoteAddress.flatMap { Endpoint($0) }?.description ?? "?" }
    var ends: (local: Endpoint, remote: Endpoint)? {
        guard let local = self.context?.localAddress.flatMap({ Endpoint($0) }),
            let remote = self.context?.remoteAddress.flatMap({ Endpoint($0) })
        else { return nil }
        return (local, remote)
    }

    var lastSent: Instant { self.writer?.lastSent ?? self.began }
    /// When frames, not mere keepalives, went either way.
    var lastUsed: Instant { max(self.lastTaken, self.writer?.lastUsed ?? self.began) }

    // MARK: channel

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        // A connection that this node opens has the time that connecting takes.
        let waitLimit = self.isInitiator ? Self.handshakeTimeout : Self.strangerTimeout
        self.expect(within: waitLimit, on: context)
        if context.channel.isActive { self.begin() }
    }

    private func expect(within waitLimit: TimeAmount, on context: ChannelHandlerContext) {
        self.timeout?.cancel()
        self.timeout = context.eventLoop.assumeIsolated().scheduleTask(in: waitLimit) {
            self.close(.refused(.timedOut))
        }
    }

    func channelActive(context: ChannelHandlerContext) {
        self.begin()
        context.fireChannelActive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var buffer = self.unwrapInboundIn(data)
        self.counters.received.increment(by: buffer.readableBytes)
        self.inbound.writeBuffer(&buffer)
        self.read()
    }

    private func read() {
        do { try self.takePackets() } catch { self.refuse(error) }
        self.inbound.discardReadBytes()
    }

    /// A frame of the peer waits for another loop.
    func handedOn(_ bytes: Int) {
        self.waitingBytes += bytes
        guard self.waitingBytes > Self.waitingBytesMax, !self.isPaused else { return }
        self.isPaused = true
        self.context?.channel.setOption(.autoRead, value: false).whenFailure { _ in }
    }

    func takenIn(_ bytes: Int) {
        self.waitingBytes -= bytes
        guard self.isPaused, self.waitingBytes <= Self.waitingBytesMax / 2 else { return }
        self.isPaused = false
        self.read()
        if !self.isPaused { self.context?.channel.setOption(.autoRead, value: true).whenFailure { _ in } }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { self.close(.broken) }

    func channelInactive(context: ChannelHandlerContext) { self.close(.broken) }

    // MARK: reading

    private func takePackets() throws(StreamRefusal) {
        while self.end == nil, !self.isPaused {
            guard let length = self.inbound.getInteger(at: self.inbound.readerIndex, as: UInt16.self) else { return }
            guard length > 0 else { throw .malformed }
            guard self.isOpen || Int(length) <= Self.handshakePacketMax else {
                throw HTTPMistake.begins(with: length) ? .isHTTP : .tooLong
            }
            guard self.inbound.readableBytes >= 2 + Int(length) else { return }
            self.inbound.moveReaderIndex(forwardBy: 2)
            self.lastReceived = .now()
            try self.take(length: Int(length))
        }
    }

    private func take(length: Int) throws(StreamRefusal) {
        switch self.phase {
        case .initiating(var handshake):
            let (reply, peer) = try handshake.second(self.packet(length))
            self.send(packet: reply)
            self.secure(peer)
            self.phase = .awaitingVerdict(peer)
        case .responding(var handshake):
            if handshake.hasBegun {
                try self.judge(handshake.third(self.packet(length)))
            } else {
                self.send(packet: try handshake.first(self.packet(length)))
                self.phase = .responding(handshake)
                if let context = self.context { self.expect(within: Self.handshakeTimeout, on: context) }
            }
        case .awaitingVerdict(let peer):
            guard case .verdict(let code) = try self.record(length) else { throw .unexpected }
            guard code == 0 else { throw StreamRefusal(code: code) }
            guard self.owner.welcomes(peer) else { throw .unwelcome }
            self.opened()
        case .open: try self.takeRecord(length)
        case .ended: self.inbound.moveReaderIndex(forwardBy: length)
        }
    }

    private func takeRecord(_ length: Int) throws(StreamRefusal) {
        switch try self.record(length) {
        case .frames(let frames):
            guard !frames.isEmpty else { return }
            self.lastTaken = self.lastReceived
            self.owner.received(frames, on: self)
        case .keepalive(let isWanted): self.isWantedByPeer = isWanted
        case .ping(let isWanted):
            self.isWantedByPeer = isWanted
            // A peer that does not read must not pile up answers here.
            if self.context?.channel.isWritable == true, self.lastReceived - self.lastSent >= Self.pongPause {
                self.keepAlive(isWanted: self.isWantedHere)
            }
        case .goodbye: self.close(.goodbye)
        case .nothing: break
        case .verdict: throw .unexpected
        }
    }

    private func packet(_ length: Int) -> [UInt8] { self.inbound.readBytes(length: length) ?? [] }

    private func record(_ length: Int) throws(StreamRefusal) -> RecordOpener.Content {
        defer { self.inbound.moveReaderIndex(forwardBy: length) }
        let result = unsafe self.inbound.withUnsafeMutableReadableBytes { bytes in
            Result { () throws(StreamRefusal) in
                guard
                    let content = try unsafe self.opener?.open(
                        UnsafeMutableRawBufferPointer(rebasing: bytes[..<length]))
                else { throw .unexpected }
                return content
            }
        }
        return try result.get()
    }

    // MARK: handshake

    private func begin() {
        guard case .initiating(var handshake) = self.phase else { return }
        do {
            self.send(packet: try handshake.first())
            self.phase = .initiating(handshake)
        } catch { self.refuse(error) }
    }

    private func judge(_ peer: SecuredPeer) throws(StreamRefusal) {
        self.secure(peer)
        let refusal = self.owner.judge(peer, on: self)
        self.send(.verdict) { $0.writeInteger(refusal.map { $0.code ?? StreamRefusal.busy.code ?? 0 } ?? 0) }
        if let refusal { throw refusal }
        // Telling it may have found out that the other side is gone.
        if self.end == nil { self.opened() }
    }

    private func secure(_ peer: SecuredPeer) {
        self.peer = (peer.id, peer.hello)
        self.opener = RecordOpener(peer.receive)
        let socket = try? self.context?.channel.pipeline.syncOperations.withUnsafeTransportIfAvailable(
            of: NIOBSDSocket.Handle.self
        ) { $0 }
        self.writer = StreamWriter(peer.send, socket: socket, counters: self.counters)
    }

    private func opened() {
        self.timeout?.cancel()
        self.phase = .open
        self.owner.opened(self)
        self.drain()
    }

    /// Tells the other side in the clear where nothing is secured yet, and closes.
    private func refuse(_ refusal: StreamRefusal) {
        if case .responding(let handshake) = self.phase, !handshake.hasBegun, let code = refusal.code {
            self.send(packet: [code])
        }
        if refusal == .isHTTP, !self.isInitiator, let context = self.context {
            let out = context.channel.allocator.buffer(string: HTTPMistake.answer)
            context.writeAndFlush(self.wrapOutboundOut(out), promise: nil)
        }
        self.close(.refused(refusal))
    }

    // MARK: writing

    /// Sends what waits for the peer, until the socket is full.
    func drain() {
        guard self.isOpen, self.end == nil, let writer = self.writer, let node = self.peer?.id else { return }
        self.writeUnsent()
        // Writing may find out that the connection is broken, and close it.
        while self.end == nil, case .unfinished = writer.write(from: self.owner.outboxes, for: node) {
            self.writeUnsent()
        }
    }

    /// The event loop learns when the socket has room again.
    private func writeUnsent() {
        guard let context = self.context, let writer = self.writer, let rest = writer.takeUnsent() else { return }
        let loop = context.eventLoop.assumeIsolated()
        context.writeAndFlush(self.wrapOutboundOut(rest)).assumeIsolated().whenSuccess {
            writer.caughtUp()
            // Not at once: it may have been written at once, and this would call itself.
            loop.execute { self.drain() }
        }
    }

    func keepAlive(isWanted: Bool) {
        self.isWantedHere = isWanted
        self.send(.keepalive) { $0.writeInteger(isWanted ? 1 : 0 as UInt8) }
    }

    /// Asks for a keepalive. Unlike a frame, neither keeps an idle stream open.
    func ping() { self.send(.keepalive) { $0.writeInteger(self.isWantedHere ? 3 : 2 as UInt8) } }

    private func send(_ kind: RecordKind, content: (inout ByteBuffer) -> Void = { _ in }) {
        self.writer?.write(kind, content: content)
        self.writeUnsent()
    }

    private func send(packet: [UInt8]) {
        guard let context = self.context else { return }
        var out = context.channel.allocator.buffer(capacity: 2 + packet.count)
        out.writeInteger(UInt16(packet.count))
        out.writeBytes(packet)
        self.counters.sent.increment(by: out.readableBytes)
        context.writeAndFlush(self.wrapOutboundOut(out), promise: nil)
    }

    // MARK: ending

    /// Closes with a goodbye, so that the other side does not take it for a death.
    func closeOnPurpose() {
        if self.isOpen, self.end == nil { self.send(.goodbye) }
        self.close(.closedHere)
    }

    func close(_ end: StreamEnd) {
        guard self.end == nil else { return }
        self.end = end
        self.timeout?.cancel()
        self.writer?.close()
        self.owner.ended(self, because: end)
        self.phase = .ended
        self.context?.close(promise: nil)
        self.context = nil
    }
}
