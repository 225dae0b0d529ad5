internal import MeshAPI

/// The small programs that the settings in `sandbox_user.py` count on.
enum GitPrograms {
    /// git and git-lfs get it as their user's name and password, and the proxy removes it from their requests.
    private static let placeholder = "added-by-meshnode"

    /// A shell starts it, since only its options keep Python from importing the workspace's files.
    private static let quotedFallback = String(decoding: PackageResources.git_lfs_fallback_py, as: UTF8.self)
        .replacing("'", with: "'\\''")

    static let placeholderHeader = "Basic " + Base64.encode(Array("\(placeholder):\(placeholder)".utf8))

    /// Their texts by their paths. That directory is last in `PATH`, so the real git-lfs comes first.
    static let files = [
        "/fallback/git-lfs": "#!/bin/sh\nexec python3 -I -S -c '\(quotedFallback)' \"$@\"\n",
        "/fallback/git-askpass": "#!/bin/sh\necho \(placeholder)\n",
    ]
}
