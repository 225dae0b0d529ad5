internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import NIOCore
internal import Synchronization

/// The actors that have listeners on this node.
final class ActorFeeds: Sendable {
    fileprivate let source: any ActorEventSource
    /// Its lock is taken before that of a feed.
    fileprivate let feeds = Mutex<[ActorPath: ActorFeed]>([:])

    init(source: any ActorEventSource) { self.source = source }

    /// - Parameter namespace: the caller's. It gets events only while `actorNamespace` is the same.
    func listen(
        to path: ActorPath, after position: EventPosition?, at outlet: EventListener.Outlet,
        holding place: Permits.Permit, isBrowser: Bool,
        namespace: String?, actorNamespace: @escaping @Sendable () -> String?
    ) -> EventListener {
        self.feeds.withLock { feeds in
            let feed = feeds[path] ?? ActorFeed(of: path, in: self)
            if feeds.updateValue(feed, forKey: path) == nil { self.source.follow(path) { feed.step(.news($0)) } }
            let listener = feed.add(on: outlet.loop, actorNamespace: actorNamespace) {
                EventListener(
                    of: feed, in: $0, namespace: namespace, isBrowser: isBrowser, outlet: outlet, place: place)
            }
            feed.step(.attach(listener, after: position))
            return listener
        }
    }

    /// Stops following the actor if `isOver` says so. No listener is added meanwhile.
    fileprivate func drop(_ feed: ActorFeed, if isOver: () -> Bool) {
        self.feeds.withLock { feeds in
            guard isOver(), feeds[feed.path] === feed else { return }
            feeds[feed.path] = nil
            self.source.unfollow(feed.path)
        }
    }
}

/// Drives the `EventFollower` of one actor.
final class ActorFeed: Sendable {
    typealias Follower = EventFollower<EventListener>

    private struct State {
        /// Nil once the feed has ended.
        var follower: Follower? = Follower()
        var groups: [ListenerGroup] = []
    }

    fileprivate let path: ActorPath
    private let feeds: ActorFeeds
    private let state = Mutex(State())

    fileprivate init(of path: ActorPath, in feeds: ActorFeeds) {
        self.path = path
        self.feeds = feeds
    }

    /// The effects only queue work. They are performed under the lock, because listeners need them in order.
    func step(_ input: Follower.Input) {
        self.state.withLock { state in
            var effects: [Follower.Effect] = []
            state.follower?.step(input, into: &effects)
            for effect in effects { self.perform(effect, for: state.groups) }
        }
    }

    private func perform(_ effect: Follower.Effect, for groups: [ListenerGroup]) {
        switch effect {
        case .read(let number):
            self.feeds.source.readEvents(of: self.path, after: number) { result in
                switch result {
                case .success(let page): self.step(.page(page))
                case .failure(let error): self.fail(error)
                }
            }
        case .broadcast(let items):
            for piece in EventPiece.pieces(of: items, at: self.path) {
                for group in groups { group.post(.broadcast(piece)) }
            }
        case .tell(let listeners, let items, let position):
            let pieces = EventPiece.pieces(of: items, at: self.path)
            for listener in listeners { listener.group.post(.tell(listener, pieces, resumeAfter: position)) }
        }
    }

    /// This node may be cut off, so its listeners should try another one.
    private func fail(_ error: MeshError) {
        self.feeds.drop(self) {
            let groups = self.state.withLock { exchange(&$0, with: State(follower: nil)).groups }
            for group in groups { group.post(.end(error)) }
            return true
        }
    }

    fileprivate func add(
        on loop: any EventLoop, actorNamespace: @escaping @Sendable () -> String?,
        _ make: (ListenerGroup) -> EventListener
    ) -> EventListener {
        self.state.withLock { state in
            let known = state.groups.first { $0.loop === loop }
            let group = known ?? ListenerGroup(on: loop, actorNamespace: actorNamespace)
            if known == nil { state.groups.append(group) }
            let listener = make(group)
            group.add(listener)
            return listener
        }
    }

    func remove(_ listener: EventListener) {
        self.feeds.drop(self) {
            self.state.withLock { state in
                if listener.group.remove(listener) { state.groups.removeAll { $0 === listener.group } }
                if state.groups.isEmpty { state.follower = nil }
                return state.groups.isEmpty
            }
        }
    }
}
