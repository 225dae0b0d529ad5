/// The prefixes of the keys that turns write to their partitions, and that queries read. `RunLists` has further ones.
enum IndexPrefix {
    static let run = "r/"
    static let usage = "u/"
    static let session = "se/"

    /// The argument is an `EndUser.key`.
    static func user(_ key: String) -> String { "eu/" + key }
}
