internal import Glibc
package import MeshCore

/// A path inside a workspace: names in UTF-8, separated by single slashes, without `.`, `..` and control characters.
///
/// Unlike two strings, two paths are equal only if their bytes are, as on a disk.
package struct WorkPath: Hashable, Comparable, Sendable, CustomStringConvertible {
    package static let bytesMax = 1_024
    package static let nameBytesMax = 255
    private static let slash = UInt8(ascii: "/")

    package let text: String

    package init?(_ text: String) {
        let names = text.utf8.split(separator: Self.slash, omittingEmptySubsequences: false)
        guard text.utf8.count <= Self.bytesMax, text.isPlain,
            names.allSatisfy({ 1...Self.nameBytesMax ~= $0.count && !($0.count <= 2 && $0.allSatisfy { $0 == 0x2E }) })
        else { return nil }
        self.text = text
    }

    /// Also takes the spellings `./a`, `a//b` and `a/`. Returns nil for the top directory.
    package static func parse(_ text: String) throws(MeshError) -> WorkPath? {
        let names = text.names.filter { $0 != "." }
        guard !names.isEmpty else { return nil }
        guard text.utf8.first != Self.slash, let path = WorkPath(names.joined(separator: "/")) else {
            throw MeshError(
                .invalidArgument, "\(String(text.prefix(80)).debugDescription) is not a path inside the workspace",
                hint: "a path is relative, has at most \(Self.bytesMax) bytes, and has no '..' or control character")
        }
        return path
    }

    init(unchecked text: String) { self.text = text }

    package var description: String { self.text }

    package var parent: WorkPath? {
        self.text.utf8.lastIndex(of: Self.slash).map {
            WorkPath(unchecked: String(decoding: self.text.utf8[..<$0], as: UTF8.self))
        }
    }

    /// The outermost first.
    package var ancestors: [WorkPath] { sequence(first: self, next: \.parent).dropFirst().reversed() }

    /// The ancestors of all these paths. It visits each of them once.
    package static func directories(above paths: some Sequence<WorkPath>) -> Set<WorkPath> {
        var directories = Set<WorkPath>()
        for var path in paths {
            while let parent = path.parent, directories.insert(parent).inserted { path = parent }
        }
        return directories
    }

    package var name: String {
        let bytes = self.text.utf8
        return bytes.lastIndex(of: Self.slash).map { String(decoding: bytes[$0...].dropFirst(), as: UTF8.self) }
            ?? self.text
    }

    /// The rest of the path. Nil unless it is below `directory`; every path is below nil, the top directory.
    package func relative(to directory: WorkPath?) -> WorkPath? {
        guard let start = directory.map({ $0.text + "/" }) else { return self }
        guard self.text.utf8.starts(with: start.utf8) else { return nil }
        return WorkPath(unchecked: String(decoding: self.text.utf8.dropFirst(start.utf8.count), as: UTF8.self))
    }

    /// Whether it is `other`, or below it.
    package func isWithin(_ other: WorkPath?) -> Bool {
        guard let other else { return true }
        let (own, count) = (self.text.utf8, other.text.utf8.count)
        return own.count >= count && self.order(against: other) == 0
            && own.dropFirst(count).first ?? Self.slash == Self.slash
    }

    /// Nil if the result would be too long.
    package func below(_ directory: WorkPath?) -> WorkPath? {
        directory.map { WorkPath($0.text + "/" + self.text) } ?? self
    }

    /// Whether it belongs to the data of a git repository, which people and models seldom want to see.
    package var isOfGit: Bool {
        self.text.utf8.split(separator: Self.slash).contains { $0.elementsEqual(".git".utf8) }
    }

    /// The directory in which the node saves the output of commands.
    package static let savedOutputs = WorkPath(unchecked: ".meshnode/outputs")

    /// Whether it is `savedOutputs`, or below it. No diff has such a path.
    package var isSavedOutput: Bool { self.isWithin(Self.savedOutputs) }

    package static func == (left: WorkPath, right: WorkPath) -> Bool {
        left.text.utf8.count == right.text.utf8.count && left.order(against: right) == 0
    }

    /// A directory comes before all that is in it.
    package static func < (left: WorkPath, right: WorkPath) -> Bool {
        let order = left.order(against: right)
        return order == 0 ? left.text.utf8.count < right.text.utf8.count : order < 0
    }

    /// Compares as many bytes as both have. A path has no zero byte, and the call keeps neither text.
    private func order(against other: WorkPath) -> Int32 {
        unsafe strncmp(self.text, other.text, min(self.text.utf8.count, other.text.utf8.count))
    }
}

extension String {
    /// The names between the slashes of a path. A combining mark does not hide the slash before it.
    package var names: [String] {
        self.utf8.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }
    }

    /// It has no control character.
    package var isPlain: Bool { self.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7F } }
}
