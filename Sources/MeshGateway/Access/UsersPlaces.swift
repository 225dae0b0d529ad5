internal import MeshCore
internal import MeshJournal
internal import Synchronization

/// Counts the things of one kind that each user of a token holds on this node, so that none takes those of all others.
final class UsersPlaces: Sendable {
    /// It counts for as long as it exists.
    final class Place: Sendable {
        private let places: UsersPlaces
        private let user: String

        fileprivate init(of user: String, in places: UsersPlaces) { (self.user, self.places) = (user, places) }

        deinit {
            self.places.counts.withLock { [user = self.user] in $0[user] = $0[user].flatMap { $0 > 1 ? $0 - 1 : nil } }
        }
    }

    private let things: String
    private let counts = Mutex<[String: Int]>([:])

    init(for things: String) { self.things = things }

    /// Nil for a caller that is no token.
    func take(for caller: Caller, limit: Int) throws(MeshError) -> Place? {
        guard let user = caller.userKey else { return nil }
        let isFree = self.counts.withLock { counts in
            guard counts[user] ?? 0 < limit else { return false }
            counts[user, default: 0] += 1
            return true
        }
        if isFree { return Place(of: user, in: self) }
        throw MeshError(
            .overloaded, "each user is limited to \(limit) \(self.things) on a node", hint: "end some of them",
            retryAfter: .seconds(5))
    }
}
