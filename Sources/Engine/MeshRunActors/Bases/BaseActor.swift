package import MeshAPI
package import MeshCore
package import MeshStore
package import MeshWorkspaces

/// A named snapshot with which an agent's new workspaces begin. A stored format, like `JournalEntry`.
package struct Base: Codable, Sendable {
    package static let defaultName = "default"
    /// Holds the current version in the base's store.
    package static let holder = "base"

    package var name: String
    /// Its store owns all of its packs, and stays the same when the base is replaced.
    package var snapshot: Snapshot
    /// The number of its files and links, and their size.
    package var files: Int
    package var bytes: Int
    /// In milliseconds since 1970.
    package var modified: UInt64

    private enum CodingKeys: String, CodingKey { case name, snapshot, files, bytes, modified }

    package init(_ name: String, with manifest: Manifest) {
        self.name = name
        self.snapshot = manifest.snapshot
        self.files = manifest.fileCount
        self.bytes = manifest.size
        self.modified = wallClock()
    }
}

/// Has the bases of one agent, and holds the packs of their current versions.
package struct BaseActor: CommandActor {
    package init() {}
    package enum Command: Codable, Sendable {
        /// Answers the bases, by their names.
        case list
        /// It is refused unless the base still has the snapshot `replacing`.
        case set(Base, packs: [String], replacing: Snapshot?)
        case remove(name: String, store: String)
    }

    static let key = "bases"
    private static let countMax = 100

    package static func checkHasRoom(for name: String, among bases: [String: Base]) throws(MeshError) {
        guard bases[name] == nil, bases.count >= Self.countMax else { return }
        throw MeshError(
            .conflict, "an agent has at most \(Self.countMax) bases",
            hint: "delete one with 'meshnode files base NAME --delete'")
    }

    package func isRead(_ command: Command) -> Bool { if case .list = command { true } else { false } }

    /// Replacing a base may delete files. Any new content has been accepted already, as chunks.
    package func demand(of command: Command) -> MessageDemand {
        if case .set(_, _, .none) = command { .progress } else { .nothing }
    }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        var bases: [String: Base] = try turn.load(Self.key) ?? [:]
        turn.reply(true)
        switch command {
        case .list: return turn.reply(bases)
        case .set(let base, let packs, let old):
            // A repeated command finds its own snapshot.
            guard [old, base.snapshot].contains(bases[base.name]?.snapshot) else {
                throw MeshError(.conflict, "the base '\(base.name)' has changed meanwhile", hint: "store it again")
            }
            try Self.checkHasRoom(for: base.name, among: bases)
            bases[base.name] = base
            turn.hold(packs, in: base.snapshot.store, as: Base.holder, replaces: true)
        case .remove(let name, let store):
            guard bases[name]?.snapshot.store == store else { return }
            bases[name] = nil
            turn.release(Base.holder, in: store)
        }
        if bases.isEmpty { turn.removeState() } else { turn.store(bases, as: Self.key) }
    }
}
