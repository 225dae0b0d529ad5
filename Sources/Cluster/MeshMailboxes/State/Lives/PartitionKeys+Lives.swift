public import MeshCore

// What a partition keeps beside an actor's record, state and rows.
extension PartitionKeys {
    /// Follows the path in a key of `Kind.aside`.
    private enum Aside: UInt8 {
        case endedLife = 1
        case index, saved, staged
    }

    /// The keys of `Kind.aside` whose actor's path begins with this text.
    public static func asides(_ prefix: String) -> [UInt8] { [Kind.aside.rawValue] + prefix.utf8 }

    static func endedLives(of path: ActorPath) -> [UInt8] { self.aside(.endedLife, of: path) }

    /// Its value is the number of the life's open callbacks.
    static func endedLife(_ life: ActorLife, of path: ActorPath) -> [UInt8] {
        var writer = WireWriter(self.endedLives(of: path))
        life.write(to: &writer)
        return writer.bytes
    }

    /// Its value is a `PieceIndex`.
    public static func pieceIndex(of path: ActorPath) -> [UInt8] { self.aside(.index, of: path) }

    public static func savedPiece(_ number: UInt8, of path: ActorPath) -> [UInt8] {
        self.aside(.saved, of: path) + [number]
    }

    static func stagedPiece(_ number: UInt8, of path: ActorPath) -> [UInt8] { self.aside(.staged, of: path) + [number] }

    /// Exists while the actor has named timers of an ended life.
    public static func endedTimers(of path: ActorPath) -> [UInt8] { [Kind.lifeFlag.rawValue] + path.description.utf8 }

    /// Exists once the partition has had a key of `Kind.replyOwner`.
    static let hasReplyOwners: [UInt8] = [Kind.lifeFlag.rawValue]

    public static let replyOwners: [UInt8] = [Kind.replyOwner.rawValue]

    /// Its value is the path of the actor whose reply the idempotency key's record holds.
    static func replyOwner(_ key: Fingerprint) -> [UInt8] { self.replyOwners + self.idempotencyKey(key).dropFirst() }

    /// Throws if a value of `Kind.aside` is damaged.
    static func checkAside(_ value: [UInt8], under key: [UInt8]) throws(WireError) {
        switch key.drop(while: { $0 != 0 }).dropFirst().first.flatMap(Aside.init) {
        case .endedLife: _ = try EndedLife(decoding: value)
        case .index: _ = try PieceIndex(decoding: value)
        case .saved, .staged: break
        case nil: throw WireError(.unknownKind, at: 0)
        }
    }

    private static func aside(_ aside: Aside, of path: ActorPath) -> [UInt8] {
        self.prefix(.aside, path) + [aside.rawValue]
    }
}
