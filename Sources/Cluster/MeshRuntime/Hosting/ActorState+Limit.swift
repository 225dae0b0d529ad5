internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

extension ActorState {
    /// A leader loads no more than this, so a turn must not commit more.
    private static let bytesMax = LeadLimits().stateBytesMax
    /// An upper bound of what storage adds to each value, apart from the path.
    private static let bytesPerKey = 32

    /// The error of a turn that grew the state past what can be loaded again. A turn that shrinks it is always allowed.
    func excess(after before: ActorState, at path: ActorPath) -> MeshError? {
        func size(_ state: ActorState) -> Int {
            state.byteCount + state.count * (path.description.utf8.count + Self.bytesPerKey)
        }
        guard size(self) >= Self.bytesMax, size(self) > size(before) else { return nil }
        return MeshError(
            .handlerFailed,
            "a turn of \(path) grew its state to \(size(self)) bytes, and the limit is \(Self.bytesMax)",
            hint: "remove old values, or spread the state over several actors", accepted: .yes)
    }
}
