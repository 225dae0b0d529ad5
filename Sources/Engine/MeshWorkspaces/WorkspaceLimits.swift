package import MeshCore

/// How large a workspace or a base may be.
package struct WorkspaceLimits: Sendable, CustomStringConvertible {
    package static let current = Self(count: 500_000, bytes: 8 << 30)
    /// A member of 0.5.0 cannot change a workspace that has more.
    static let ofOlderMembers = Self(count: 50_000, bytes: 2 << 30)

    package let count: Int
    package let bytes: Int

    package var description: String { "\(self.count / 1_000),000 files and directories, or \(self.bytes >> 30) GiB" }

    package func admit(count: Int, bytes: Int) -> Bool { count <= self.count && bytes <= self.bytes }

    package var refusal: MeshError {
        let upgrade = self.count < Self.current.count ? ", or upgrade all members, which raises this limit" : ""
        return MeshError(
            .tooLarge, "the workspace would have more than \(self)", hint: "leave out some files" + upgrade)
    }
}
