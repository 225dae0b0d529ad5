/// One page of the list of actors, which is in the order of their paths.
public struct ActorQuery: Codable, Hashable, Sendable {
    public static let limitMax = 10_000

    public var prefix: String
    /// Only later paths are listed.
    public var after = ""
    /// Nil takes as many as each member lists at once, and also built-in actors that have only been read.
    public var limit: Int?
    public var isOnlyStuck = false
    /// The names of the definitions whose actors the caller may see; nil for all.
    public var definitions: Set<String>?
    /// Prefixes below which `definitions` have no actors. A scan jumps over them.
    public var skipped: [String] = []

    public init(prefix: String) { self.prefix = prefix }
}
