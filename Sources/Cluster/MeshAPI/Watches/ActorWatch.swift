package import MeshCore
internal import Synchronization

/// One watcher of an actor's state. One task at a time may use it.
package final class ActorWatch: Sendable {
    private let feed: StateFeed
    private let feeds: StateFeeds
    /// The feed's number of the state that was returned last; 0 before the first.
    private let seen = Atomic(0)

    fileprivate init(of feed: StateFeed, in feeds: StateFeeds) {
        self.feed = feed
        self.feeds = feeds
    }

    deinit { self.feeds.leave(self.feed, having: self.seen.load(ordering: .relaxed)) }

    /// Returns the first state at once, and then waits for a newer one. Returns nil after some seconds without a change.
    package func next() async throws -> StateEvent? {
        guard let (number, event) = try await self.feed.next(after: self.seen.load(ordering: .relaxed)) else {
            return nil
        }
        self.seen.store(number, ordering: .relaxed)
        return event
    }
}

/// The feeds of the actors that are watched through this node.
package final class StateFeeds: Sendable {
    /// Reads the state at its leader. If its digest is `known`, this first waits some seconds for a change.
    package typealias Read = @Sendable (_ known: UInt64?) async throws -> ActorSnapshot

    private let feeds = Mutex<[ActorPath: StateFeed]>([:])

    package init() {}

    /// The watch's first state has every write that was acknowledged before this call.
    package func watch(_ path: ActorPath, read: @escaping Read) async throws -> ActorWatch {
        let feed = self.feeds.withLock { feeds in
            let feed = feeds[path] ?? StateFeed(of: path, read: read)
            feeds[path] = feed
            feed.join()
            return feed
        }
        let watch = ActorWatch(of: feed, in: self)
        try await feed.refresh()
        return watch
    }

    fileprivate func leave(_ feed: StateFeed, having seen: Int) {
        self.feeds.withLock { if feed.leave(having: seen) { $0[feed.path] = nil } }
    }
}
