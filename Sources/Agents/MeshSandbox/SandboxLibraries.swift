internal import MeshAPI
internal import Synchronization

/// Finds out which libraries and programs a sandbox has, so that a model need not try them.
package enum SandboxLibraries {
    private static let life = Duration.seconds(600)
    private static let textBytesMax = 3_000
    private static let script = String(decoding: PackageResources.list_libraries_py, as: UTF8.self)
    /// By the paths that the sandbox may read.
    private static let known = Mutex<[[String]: (text: Task<String?, Never>, until: ContinuousClock.Instant)]>([:])

    /// Nil if the sandbox does not work.
    package static func description(of sandbox: Sandbox) async -> String? {
        let downloads = sandbox.network == nil ? " Nothing can be downloaded." : ""
        // Looking into an image would need a pull, for which only a call may wait.
        if let image = sandbox.image {
            return "Its programs are those of the image \(image.name), which cannot be changed." + downloads
        }
        let task = Self.known.withLock { known in
            known = known.filter { $0.value.until > .now }
            let entry = known[sandbox.read] ?? (Task { await Self.look(into: sandbox) }, .now + Self.life)
            known[sandbox.read] = entry
            return entry.text
        }
        return await task.value.map { $0 + downloads }
    }

    private static func look(into sandbox: Sandbox) async -> String? {
        let call = SandboxCall(sandbox, Sandbox.Job(command: ["python3", "-c", Self.script]), timeout: .seconds(20))
        guard let result = try? await call.run(input: [], guardian: nil), result.status == 0, result.limit == nil else {
            return nil
        }
        let text = String(decoding: result.output.prefix(Self.textBytesMax), as: UTF8.self)
        return text + (result.output.count > Self.textBytesMax ? "… and more." : "")
    }
}
