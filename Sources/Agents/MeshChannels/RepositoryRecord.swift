/// How far the channel has read a repository. This is a stored format.
struct RepositoryRecord: Codable, Equatable, Sendable {
    /// When the mesh first had the channel, in its own milliseconds since 1970.
    var added: UInt64
    /// The same moment in the forge's seconds, once the forge has answered. An earlier label starts nothing.
    var began: Int?
    /// The next poll asks for the issues that have changed since this time of the forge.
    var cursor: Int?
    /// The changes since `cursor` that have been noted, each as `NUMBER@TIME`.
    var noted: Set<String> = []
    /// The tickets that must be read again.
    var due: Set<Int> = []
    /// The tickets with a run, a comment or a branch to look after.
    var open: Set<Int> = []
    var hasSeenLabel = false
    /// The stored form of `TicketAgenda.postponed`.
    var postponed: [Int: Int]?

    private enum CodingKeys: String, CodingKey { case added, began, cursor, noted, due, open, hasSeenLabel, postponed }
}
