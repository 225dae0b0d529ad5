package import MeshCore

/// How large a workspace or a base may be.
package enum WorkspaceLimits {
    package static let count = 500_000
    package static let bytes = 8 << 30

    package static let text = "\(Self.count / 1_000),000 files and directories, or \(Self.bytes >> 30) GiB"

    package static var refusal: MeshError {
        MeshError(.tooLarge, "the workspace would have more than \(Self.text)", hint: "leave out some files")
    }

    package static func admit(count: Int, bytes: Int) -> Bool { count <= Self.count && bytes <= Self.bytes }
}
