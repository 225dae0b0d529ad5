package import MeshCore
package import MeshMailboxes

/// The link between a node's `EventFollower`s and the leaders of their actors. A path has one follower at a time.
package protocol ActorEventSource: Sendable {
    /// `receive` gets the actor's news from the first read on. Its thread may hold locks, so it must return at once.
    func follow(_ path: ActorPath, _ receive: @escaping @Sendable (EventNews) -> Void)
    func unfollow(_ path: ActorPath)
    /// Registers this node at the leader, and reads a page there. `done` is called later, from a task.
    func readEvents(
        of path: ActorPath, after number: UInt64?, done: @escaping @Sendable (Result<EventPage, MeshError>) -> Void)
}
