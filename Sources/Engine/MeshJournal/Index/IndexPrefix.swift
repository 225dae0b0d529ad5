/// The prefixes of the keys that turns write to their partitions, and that queries read. `RunLists` has further ones.
package enum IndexPrefix {
    package static let run = "r/"
    package static let usage = "u/"
    package static let session = "se/"

    /// The argument is an `EndUser.key`.
    package static func user(_ key: String) -> String { "eu/" + key }
}
