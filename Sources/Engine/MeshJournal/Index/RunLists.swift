internal import MeshAPI
internal import MeshCore
package import MeshRuns

/// The keys that list the runs of a partition.
///
/// A run has one key in each list that it belongs to: `SHELF/LIST/POSITION`. Positions sort newest first. The value is
/// its `IndexEntry`. In the list of all runs, a line feed and a `WordSketch` may follow.
package enum RunLists {
    /// Children have lists of their own, so that no number of them stands between the top-level runs.
    package enum Shelf: String, CaseIterable {
        /// It also has the children that have no `RunSummary`.
        case main = "i"
        case children = "ic"

        package func prefix(of list: String) -> String { "\(self.rawValue)/\(list)/" }
    }

    package static let openList = Self.list(end: nil)
    /// A position has the time in its high bits, and a sequence number in these low ones.
    package static let sequenceBits: UInt64 = 20
    private static let sequenceMask: UInt64 = 0xF_FFFF

    /// A new run's position, without its id.
    package static func order(at created: UInt64, number: UInt64) -> String {
        hexadecimal(~(created << Self.sequenceBits | number & Self.sequenceMask))
    }

    package static func keys(of entry: IndexEntry, order: String, on shelf: Shelf) -> [String] {
        let lists: [String?] =
            [
                "all", Self.list(agent: entry.agent), Self.list(end: entry.end), entry.session.map(Self.list(session:)),
                entry.owner.map(Self.list(owner:)), entry.version.map(Self.list(version:)),
                entry.status == .running ? nil : entry.status.map(Self.list(end:)),
                entry.isStalled.map { _ in "stalled" },
            ] + (entry.terms ?? []).map(Self.list(term:))
        let position = "\(order)-\(entry.run)"
        return lists.compactMap { list in list.map { shelf.prefix(of: $0) + position } }
    }

    package static func value(_ entry: [UInt8], at key: String, sketch: WordSketch?) -> [UInt8] {
        guard let sketch, Shelf.allCases.contains(where: { key.hasPrefix($0.prefix(of: "all")) }) else { return entry }
        return entry + [0x0A] + sketch.bytes
    }

    /// The entry in such a value.
    package static func entry(in value: [UInt8]) throws -> IndexEntry {
        try JSON.decode(IndexEntry.self, from: Array(value.prefix { $0 != 0x0A }))
    }

    package static func list(agent: String) -> String { "a:" + agent }
    package static func list(end: RunStatus?) -> String { "e:" + (end?.rawValue ?? "open") }
    package static func list(session: String) -> String { "s:" + digest(session).prefix(16) }
    package static func list(owner: String) -> String { "o:" + digest(owner).prefix(16) }
    package static func list(version: String) -> String { "v:" + digest(version).prefix(16) }
    package static func list(term: String) -> String { "t:" + term }
}
