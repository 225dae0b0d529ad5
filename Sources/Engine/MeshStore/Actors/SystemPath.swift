package import MeshCore
internal import MeshRuns

/// The kinds of system actors, and where each lives below `/meshnode/`.
package enum SystemPath: String {
    case memory, tool, webhook, budget, rate, copy
    case run, attempt, session, limit, segment, index
    case indexPage = "index-page"
    case usage, audit, provider
    case blob, range, feed, files, snapshots
    case bases, starter, relay

    /// The segments are ids, numbers, agent names or encoded session names, all checked where they entered.
    package func callAsFunction(_ segments: String...) -> ActorPath {
        let text = (["/meshnode", self.rawValue] + segments).joined(separator: "/")
        guard let path = try? ActorPath(text) else { preconditionFailure("not an actor path: \(text)") }
        return path
    }

    /// Whether a text can stand in a path as it is.
    package static func isSegment(_ text: String) -> Bool {
        !text.contains("/") && (try? ActorPath("/" + text))?.description == "/" + text
    }

    /// A session's name as a segment: anything but letters, digits and `-._~` is percent-encoded.
    package static func segment(ofSession name: String) throws(MeshError) -> String {
        let escaped = name.utf8.map { "%" + ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        guard let path = try? ActorPath("/" + escaped) else {
            throw MeshError(
                .invalidArgument, "a session name has 1 to \(ActorPath.segmentBytesMax) bytes",
                hint: "a byte other than a letter, a digit or one of -._~ counts as three")
        }
        return String(path.description.dropFirst())
    }
}

package func randomID() -> String { hexadecimal(Chance().next()) + hexadecimal(Chance().next()) }

extension SystemPath {
    package static func episodes(ofSession path: ActorPath) -> ActorPath {
        SystemPath.memory("session-episodes", digest(path.description))
    }
}
