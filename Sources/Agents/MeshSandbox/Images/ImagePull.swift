internal import Glibc
internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshModels
internal import MeshPlacement
internal import MeshRuns
internal import MeshSupport
package import MeshWorkers
internal import MeshWorkspaces

/// Gets an image with skopeo, and unpacks it with umoci in a sandbox.
package struct ImagePull: Sendable {
    /// An image in the directory of a pull.
    package struct Unpacked: Sendable {
        /// Below that directory.
        package static let root = "state/root"

        package var variables: [String: String]
        package var bytes: Int
    }

    /// What an image's name stands for. For an image of several architectures, the digest is that of their list.
    package struct Lookup: Sendable {
        package var digest: String
        /// Why the registry has not confirmed it. The digest is then that of the cached image.
        package var trouble: String?

        package init(digest: String, trouble: String?) {
            self.digest = digest
            self.trouble = trouble
        }
    }

    /// The pull may succeed once the node has dropped some of its cache.
    package struct DiskFull: Error {}

    /// The input of `fetch_image.py`.
    private struct Request: Encodable {
        var skopeo: String
        var directory: String
        var source: String
        /// Without it, the program only finds the digest.
        var digest: String?
        /// The digest of the image that the node has for this tag.
        var cached: String?
        var recheckSeconds = Int(ImagePull.recheckTimeMax / .seconds(1))
        var registry: String?
        var auth: String?
        var isOnLoopback: Bool
        var reserve: Int
        var bytesMax = ImagePull.limits.bytes
    }

    private struct Answer: Decodable {
        var digest: String?
        var trouble: String?
        var variables: [String: String]?
        var limit: SandboxCall.Limit?
    }

    package static let timeMax = Duration.seconds(30 * 60)
    /// How long a run waits for the registry if the node has an image for the tag.
    package static let recheckTimeMax = Duration.seconds(20)
    private static let lookupTimeMax = Duration.seconds(120)
    /// For the layers and what is unpacked from them together.
    private static let limits = (count: 1_000_000, bytes: 16 << 30)
    private static let script = String(decoding: PackageResources.fetch_image_py, as: UTF8.self)
    /// A named pipe would connect the sandboxes that share the image.
    private static let unpacking = #"""
        "$0" raw unpack --rootless --image layout:image root
        find root -type d ! -perm -700 -exec chmod u+rwx {} \;
        find root ! -type d ! -type f ! -type l -delete
        du -sk root
        """#

    private let image: SandboxImage
    /// It is empty, and belongs to the sandbox's user.
    private let directory: String
    private let reserve: Int
    private let guardian: OrphanGuard?

    package init(of image: SandboxImage, in directory: String, reserve: Int, guardian: OrphanGuard?) {
        self.image = image
        self.directory = directory
        self.reserve = reserve
        self.guardian = guardian
    }

    /// The programs that this node lacks for images.
    package static var missingPrograms: [String] { ["skopeo", "umoci"].filter { Self.path(of: $0) == nil } }

    /// If the registry does not say what the tag stands for now, the answer is the `cached` digest.
    package func lookUp(cached: String?) async throws -> Lookup {
        let answer = try await self.fetch(nil, cached: cached, within: Self.lookupTimeMax)
        let trouble = answer.trouble.map {
            "the lookup of \(self.image.name) has failed: \(excerpt(of: $0.utf8, hiding: nil))"
        }
        return Lookup(digest: answer.digest ?? "", trouble: trouble)
    }

    package func unpack(_ digest: String) async throws -> Unpacked {
        let began = ContinuousClock.now
        let variables = try await self.fetch(digest, within: Self.timeMax).variables ?? [:]
        let umoci = try self.program("umoci")
        var job = Sandbox.Job(command: ["sh", "-ec", Self.unpacking, umoci])
        job.tree = self.directory
        job.used = [0, 0]
        job.reserve = self.reserve
        (job.count, job.disk) = Self.limits
        let left = max(.seconds(1), Self.timeMax - (.now - began))
        let result = try await SandboxCall(Sandbox(memory: 1 << 30, read: [umoci]), job, timeout: left)
            .run(input: [], guardian: self.guardian)
        try self.check(result.limit)
        let size = Int(String(decoding: result.output.prefix { $0 != 0x09 }, as: UTF8.self))
        guard result.status == 0, let size else { throw self.failure(saying: result.lastWords, of: "umoci") }
        try self.check(size << 10 > Self.limits.bytes ? .files : nil)
        return Unpacked(variables: variables, bytes: size << 10)
    }

    private func fetch(_ digest: String?, cached: String? = nil, within timeout: Duration) async throws -> Answer {
        _ = try self.program("umoci")
        var request = Request(
            skopeo: try self.program("skopeo"), directory: self.directory, source: "", digest: digest,
            cached: cached, auth: try await self.credentials(), isOnLoopback: self.image.isOnLoopback,
            reserve: self.reserve)
        switch self.image.source {
        case .archive(let path): request.source = "docker-archive:" + path
        case .registry(let host, let repository, let tag, _):
            request.source = "docker://" + repository + (digest.map { "@" + $0 } ?? ":" + (tag ?? "latest"))
            request.registry = host
        }
        let input = JSON.encode(JSONValue(encoding: request))
        let late = self.failure("it took more than \(Int(timeout / .seconds(60))) minutes")
        let outcome = try await withTimeout(timeout, throwing: late) {
            await ProgramRun.run(Self.fetcher, input: input, outputBytesMax: 1 << 20, guardian: self.guardian)
        }
        try Task.checkCancellation()
        switch outcome {
        case .succeeded(let output):
            let answer = try JSON.decode(Answer.self, from: output)
            try self.check(answer.limit)
            return answer
        case .failed(_, let lastOutput): throw self.failure(saying: lastOutput, of: nil)
        case .notStarted(let reason): throw self.failure(reason)
        }
    }

    /// Of the daemon's variables, it gets only those that say how to reach other hosts.
    private static var fetcher: ActorDefinition.Exec {
        let names = ["HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"]
        let passed = Secrets.environment.filter { names.contains($0.key.uppercased()) }.map { Label($0.key, $0.value) }
        return .init(
            command: SupervisorProgram.python + [Self.script], environment: SupervisorProgram.variables + passed)
    }

    private func credentials() async throws -> String? {
        guard let secret = self.image.auth else { return nil }
        await SecretVault.fetchKeys(for: [secret])
        try secret.check()
        let value = try SecretVault.value(of: secret)
        if secret.namespace == nil { Secrets.add(value) }
        guard value.contains(":") else {
            throw AgentError(.secretUnavailable, "\(secret) is not of the form USER:PASSWORD", hint: "set it again")
        }
        return value
    }

    private static func path(of program: String) -> String? {
        let places = (Secrets.environment["PATH"] ?? "/usr/local/bin:/usr/bin:/bin").split(separator: ":")
        // The call copies its string.
        return places.filter { $0.hasPrefix("/") }.map { "\($0)/\(program)" }.first { unsafe access($0, X_OK) == 0 }
    }

    private func program(_ name: String) throws -> String {
        if let path = Self.path(of: name) { return path }
        throw self.failure(
            "there is no \(Self.missingPrograms.joined(separator: " and no ")) in the daemon's PATH",
            hint: "install the packages skopeo and umoci on the node")
    }

    private func check(_ limit: SandboxCall.Limit?) throws {
        switch limit {
        case nil: break
        case .disk: throw DiskFull()
        case .files:
            throw self.failure(
                "it needs more than \(Self.limits.bytes >> 30) GiB or a million files", hint: "use a smaller image")
        case let other?: throw self.failure("unpacking it has exceeded the limit of \(other.rawValue)")
        }
    }

    private func failure(saying output: [UInt8], of program: String?) -> any Error {
        let reason = excerpt(of: output.split(separator: 0x0A).last ?? [], hiding: nil)
        guard !String(decoding: output, as: UTF8.self).lowercased().contains("no space left on device") else {
            return DiskFull()
        }
        return self.failure(program.map { "\($0) says: \(reason)" } ?? reason)
    }

    private func failure(_ reason: String, hint: String = "") -> AgentError {
        AgentError(.toolUnavailable, "this node cannot get the image \(self.image.name): \(reason)", hint: hint)
    }
}
