internal import MeshCore

/// The files and links that a diff of two snapshots has, and those that it leaves out because git ignores them.
///
/// It has no directories, no changes of times, no saved output of commands, and nothing in `.git` unless `top` names that.
package struct ChangedFiles {
    package struct File {
        package var path: WorkPath
        package var old: FileEntry?
        package var new: FileEntry?
    }

    /// What was left out, as the API shows it.
    package struct Ignored: Codable, Sendable {
        fileprivate static let pathsMax = 20

        /// How many changed files.
        package var count = 0
        /// The first of them. A directory that is ignored as a whole stands for its files, and ends with a slash.
        package var paths: [String] = []
    }

    private struct Side {
        let manifest: Manifest
        let git: GitIgnore
    }

    /// In the order of their paths.
    package private(set) var files: [File] = []
    package private(set) var ignored = Ignored()

    /// An ignored `top` is included with all that is below it.
    package init(
        from earlier: Manifest, to later: Manifest, within top: WorkPath?, includesIgnored: Bool,
        reading reader: PackReader
    ) async throws {
        if let top, top.isSavedOutput {
            throw MeshError(
                .invalidArgument, "\(top) is saved output of commands, which no diff has",
                hint: "read it with 'meshnode files get'")
        }
        self.files = Self.all(from: earlier, to: later, within: top)
        guard !includesIgnored else { return }
        let sides = [earlier, later].map { Side(manifest: $0, git: GitIgnore(of: $0, reading: reader)) }
        if let top, try await Self.isIgnored(top, on: sides) { return }
        var omitted = Set<WorkPath>()
        for file in self.files {
            let present = zip(sides, [file.old, file.new]).filter { $0.1 != nil }.map(\.0)
            if try await Self.isIgnored(file.path, on: present) { omitted.insert(file.path) }
        }
        omitted.subtract(self.obstacles(among: omitted))
        self.files.removeAll { omitted.contains($0.path) }
        self.ignored = try await Self.summary(of: omitted.sorted(), within: top, on: sides)
    }

    /// Differs if any of the patches would.
    package var digest: String {
        let lines = self.files.map { file in
            ([file.path.text] + [file.old, file.new].map { $0.map { FileVersion($0).text } ?? "" }).joined(
                separator: "\t")
        }
        return contentDigest(of: Array(lines.joined(separator: "\n").utf8))
    }

    private static func all(from earlier: Manifest, to later: Manifest, within top: WorkPath?) -> [File] {
        later.changes(since: earlier).compactMap { path in
            guard path.isWithin(top), !path.isSavedOutput, !path.isOfGit || top?.isOfGit == true else { return nil }
            func entry(in manifest: Manifest) -> FileEntry? { manifest[path].flatMap { $0.isDirectory ? nil : $0 } }
            let file = File(path: path, old: entry(in: earlier), new: entry(in: later))
            return FileEntry.isSame(file.old, file.new) ? nil : file
        }
    }

    /// Each side that has the path must ignore it. So a new pattern or `git rm` cannot hide a change to a project's file.
    private static func isIgnored(_ path: WorkPath, on sides: [Side]) async throws -> Bool {
        for side in sides {
            guard let entry = side.manifest[path] else { continue }
            guard try await side.git.ignores(path, isDirectory: entry.isDirectory) else { return false }
        }
        return true
    }

    /// The ignored files that a patch must remove, because it adds a file in place of their directory or below their path.
    private func obstacles(among omitted: Set<WorkPath>) -> [WorkPath] {
        let added = Set(self.files.filter { $0.old == nil }.map(\.path)).subtracting(omitted)
        guard !added.isEmpty else { return [] }
        let directories = WorkPath.directories(above: added)
        let removed = self.files.filter { $0.new == nil }.map(\.path)
        var replaced = Set<WorkPath?>()
        for directory in WorkPath.directories(above: removed).sorted()
        where added.contains(directory) || replaced.contains(directory.parent) {
            replaced.insert(directory)
        }
        return removed.filter { directories.contains($0) || replaced.contains($0.parent) }
    }

    private static func summary(of paths: [WorkPath], within top: WorkPath?, on sides: [Side]) async throws -> Ignored {
        var summary = Ignored(count: paths.count)
        var last: WorkPath?
        for path in paths where summary.paths.count < Ignored.pathsMax {
            if let last, path.isWithin(last) { continue }
            var shown = path
            for directory in path.ancestors.reversed() where directory.relative(to: top) != nil {
                if try await Self.isIgnored(directory, on: sides) { shown = directory }
            }
            summary.paths.append(shown == path ? path.text : shown.text + "/")
            last = shown
        }
        return summary
    }
}
