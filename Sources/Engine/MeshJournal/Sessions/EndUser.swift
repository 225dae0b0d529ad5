package import MeshCore
internal import MeshRuns
internal import MeshStore

/// A person that a caller acts for. The same name behind two keys is two people. A stored format, like `JournalEntry`.
package struct EndUser: Codable, Equatable, Sendable {
    private static let nameBytesMax = 256

    package let name: String
    /// A digest of the owner and the name.
    package let key: String

    private enum CodingKeys: String, CodingKey { case name, key }

    package init(_ name: String, owner: String?) {
        self.name = Self.shortened(name)
        self.key = digest("user", owner ?? "", self.name)
    }

    /// A name that is too long for a run is replaced by its digest.
    package static func shortened(_ name: String) -> String {
        name.utf8.count > self.nameBytesMax ? digest(name) : name
    }
}

extension RunRecord {
    package var endUser: EndUser? { self.tags?.user.map { EndUser($0, owner: self.owner) } }

    /// The `GateActor` with the files of this user's runs without a session.
    var userFilesPath: ActorPath? { self.endUser.map { SystemPath.files(self.agent, $0.key) } }
}

extension MeshError {
    package static let sessionOfAnotherUser = MeshError(
        .conflict, "the session belongs to another user",
        hint: "give each user sessions of their own, or name no user in a conversation that people share; "
            + "an actor that tokens call must name one user for all of them in ctx.start, such as its own path")
}
