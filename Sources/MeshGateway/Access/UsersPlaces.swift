internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import Synchronization

/// Limits how many things of one kind each user of a token holds on this node.
final class UsersPlaces: Sendable {
    /// A user's permits live for as long as one of them is held.
    private struct Entry { weak var permits: Permits? }

    private let capacity: Int
    private let users = Mutex<[String: Entry]>([:])

    init(_ capacity: Int) { self.capacity = capacity }

    /// Nil for a caller that is no token.
    func take(for caller: Caller, of things: String) throws(MeshError) -> Permits.Permit? {
        guard let user = caller.userKey else { return nil }
        let permits = self.users.withLock { users in
            if let known = users[user]?.permits { return known }
            let permits = Permits(self.capacity)
            users = users.filter { $0.value.permits != nil }
            users[user] = Entry(permits: permits)
            return permits
        }
        if let permit = permits.take() { return permit }
        throw MeshError(
            .overloaded, "each user is limited to \(self.capacity) \(things) on a node", hint: "end some of them",
            retryAfter: .seconds(5))
    }
}
