internal import MeshDocuments
package import MeshWorkspaces

/// A tool's `scratch`: `/tmp` and some paths of the workspace, which last from call to call on one node's disk.
package struct ScratchSpace: Sendable {
    /// With the largest workspace, it still fits into the cache.
    package static let bytesMax = 5 << 30
    private static let pathsMax = 32

    package let paths: [WorkPath]

    /// Nil if the limits have no `scratch`.
    init?(in fields: FieldReader) throws {
        guard let texts = try fields.optional("scratch", as: [String].self) else { return nil }
        guard texts.count <= Self.pathsMax else {
            throw fields.error("scratch", "has more than \(Self.pathsMax) paths", hint: "name their common directory")
        }
        var paths = [WorkPath]()
        for text in texts {
            guard let path = try? WorkPath.parse(text), !text.hasPrefix("~"), !text.contains(where: "*?".contains)
            else {
                throw fields.error(
                    "scratch", "has \(String(text.prefix(80)).debugDescription), which is no path below the workspace",
                    hint:
                        "name a relative path without wildcards, such as target; /tmp and the home are always included")
            }
            guard !path.isOfGit, !path.isSavedOutput, !WorkPath.savedOutputs.isWithin(path) else {
                throw fields.error("scratch", "has \(path), which must stay in the workspace", hint: "remove it")
            }
            if let other = paths.first(where: { $0.isWithin(path) || path.isWithin($0) }) {
                throw fields.error("scratch", "has \(other) and \(path), which overlap", hint: "keep the outer one")
            }
            paths.append(path)
        }
        self.paths = paths
    }

    package var text: String { (["/tmp"] + self.paths.map(\.text)).joined(separator: ", ") }
}
