internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

extension ActorState {
    /// A leader loads no more than this, so a turn must not commit more.
    private static let bytesMax = LeadLimits().stateBytesMax
    /// An upper bound of what storage adds to each value, apart from the path.
    private static let bytesPerKey = 32

    /// Throws if an operator's changes have made it too large.
    func checkFits(at path: ActorPath) throws(MeshError) {
        guard self.count > Self.keysMax || self.excess(at: path) != nil else { return }
        throw MeshError(
            .tooLarge, "the state of \(path) would have more than \(Self.keysMax) keys or " + Human.bytes(Self.bytesMax)
        )
    }

    /// The error of a turn that grew the state past what can be loaded again. A turn that shrinks it is always allowed.
    /// It must be asked before `takeChanges`.
    func excess(at path: ActorPath) -> MeshError? {
        let perKey = path.description.utf8.count + Self.bytesPerKey
        let size = self.byteCount + self.count * perKey
        guard size >= Self.bytesMax, size > self.settled.byteCount + self.settled.count * perKey else { return nil }
        let largest = self.keys(prefix: "").max { self[$0]?.count ?? 0 < self[$1]?.count ?? 0 } ?? ""
        return MeshError(
            turnOf: path,
            "grew its state to \(size) bytes, and the limit is \(Self.bytesMax); the largest field is "
                + "'\(clipped(largest, toBytes: 64))'",
            hint: "remove old values, move them into a table, or spread the state over several actors")
    }
}
