internal import MeshAPI
internal import MeshCore

/// Body of a `query` frame.
enum QueryFrame: Hashable, Sendable {
    case logs(LogQuery)
    /// The partitions that a member leads.
    case partitions
    /// What the leader of an actor's partition knows of it.
    case actor(ActorPath)
    /// What a member's replicas have on its disk. A node of 0.7.0 refuses the query unless the set is empty.
    case digests(skipping: Set<Partition>)
    /// For the leader of the meta group.
    case adminRequest(AdminRequest)
    case deadLetters(DeadLetterQuery)
    /// The member is being drained: how many of the actors that were placed there are left?
    case drain
    /// The version of log entries that the mesh writes.
    case version
    /// For a `MeshService`.
    case request(service: String, timeout: Duration, body: [UInt8])
    case notice(service: String, body: [UInt8])

    func encoded() -> [UInt8] {
        var writer = WireWriter()
        switch self {
        // 1 is retired.
        case .logs(let query):
            writer.write(2 as UInt8)
            query.write(to: &writer)
        case .partitions: writer.write(3 as UInt8)
        case .actor(let path):
            writer.write(4 as UInt8)
            writer.write(path)
        case .digests(let skipped):
            writer.write(5 as UInt8)
            for partition in skipped.sorted() { writer.write(partition.index) }
        case .adminRequest(let adminRequest):
            writer.write(6 as UInt8)
            adminRequest.write(to: &writer)
        case .deadLetters(let query):
            writer.write(7 as UInt8)
            query.write(to: &writer)
        case .drain: writer.write(8 as UInt8)
        case .version: writer.write(9 as UInt8)
        case .request(let service, let timeout, let body):
            writer.write(10 as UInt8)
            writer.write(shortText: service)
            writer.write(UInt64(clamping: timeout.nanoseconds / 1_000_000))
            writer.bytes += body
        case .notice(let service, let body):
            writer.write(11 as UInt8)
            writer.write(shortText: service)
            writer.bytes += body
        }
        return writer.bytes
    }

    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        switch try reader.read(UInt8.self) {
        case 2: self = .logs(try LogQuery.read(from: &reader))
        case 3: self = .partitions
        case 4: self = .actor(try reader.actorPath())
        case 5:
            var skipped = Set<Partition>()
            while reader.remaining > 0 { skipped.insert(Partition(index: try reader.read())) }
            self = .digests(skipping: skipped)
        case 6: self = .adminRequest(try AdminRequest.read(from: &reader))
        case 7: self = .deadLetters(try DeadLetterQuery.read(from: &reader))
        case 8: self = .drain
        case 9: self = .version
        case 10:
            self = .request(
                service: try reader.shortText(), timeout: try reader.milliseconds(),
                body: try reader.array(reader.remaining))
        case 11: self = .notice(service: try reader.shortText(), body: try reader.array(reader.remaining))
        default: throw WireError(.unknownKind, at: 0)
        }
        try reader.end()
    }
}

/// Body of the `answer` frame to `QueryFrame.drain`.
struct DrainAnswer: Sendable {
    var actors: Int

    func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(8 as UInt8)
        writer.write(UInt32(clamping: self.actors))
        return writer.bytes
    }
}

extension DrainAnswer {
    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        guard try reader.read(UInt8.self) == 8 else { throw WireError(.unknownKind, at: 0) }
        self.actors = Int(try reader.read(UInt32.self))
        try reader.end()
    }
}

/// Body of an `answer` frame: the actors of one node in order, as many as are listed at once.
struct ActorListing: Sendable {
    var actors: [ActorView]
    /// The node has further actors, with later paths.
    var hasMore = false

    /// Leaves room for the frame's head.
    private static let bytesMax = PeerFrame.bytesMax - (64 << 10)

    // Kind, then for each actor: 1, path, definition, state, depth, processed; or 2 and its JSON.
    // Then 0, or 3 if there are more. The asker knows the node's name.
    func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(1 as UInt8)
        var written = 0
        for actor in self.actors where writer.count < Self.bytesMax {
            written += 1
            if actor.attempt != nil || actor.stuck != nil {
                writer.write(2 as UInt8)
                writer.write(bytes: JSON.encode(actor))
                continue
            }
            writer.write(1 as UInt8)
            writer.write(text: actor.path)
            writer.write(shortText: actor.definition)
            writer.write(shortText: actor.state)
            writer.write(UInt32(clamping: actor.depth))
            writer.write(actor.processed)
        }
        writer.write((self.hasMore || written < self.actors.count ? 3 : 0) as UInt8)
        return writer.bytes
    }
}

extension ActorListing {
    init(decoding bytes: [UInt8], node: String) throws(WireError) {
        var reader = WireReader(bytes.raw)
        guard try reader.read(UInt8.self) == 1 else { throw WireError(.unknownKind, at: 0) }
        self.actors = []
        var mark = try reader.read(UInt8.self)
        while mark == 1 || mark == 2 {
            if mark == 2 {
                let json = try reader.bytes(limit: PeerFrame.bytesMax)
                guard var actor = try? JSON.decode(ActorView.self, from: json) else {
                    throw WireError(.invalidValue, at: reader.offset)
                }
                actor.node = node
                self.actors.append(actor)
            } else {
                self.actors.append(
                    ActorView(
                        path: try reader.text(limit: ActorPath.bytesMax), node: node,
                        definition: try reader.shortText(),
                        state: try reader.shortText(), depth: Int(try reader.read(UInt32.self)),
                        processed: try reader.read()))
            }
            mark = try reader.read(UInt8.self)
        }
        self.hasMore = mark == 3
        try reader.end()
    }
}
