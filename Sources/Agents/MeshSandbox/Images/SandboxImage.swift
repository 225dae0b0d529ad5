internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// A tool's `image` and `image_auth`: the container image whose programs replace the node's.
package struct SandboxImage: Sendable {
    enum Source: Sendable {
        /// The path of a file on each node, which `docker save` has written.
        case archive(String)
        /// `repository` begins with the host.
        case registry(host: String, repository: String, tag: String?, digest: String?)
    }

    private static let archivePrefix = "docker-archive:"

    /// As the definition has it.
    package let name: String
    let source: Source
    private(set) var auth: SecretReference?

    /// Nil if the limits have no `image`.
    init?(in fields: FieldReader) throws {
        let hasAuth = try fields.has("image_auth")
        guard let name: String = try fields.optional("image") else {
            guard hasAuth else { return nil }
            throw fields.error("image_auth", "has no use without an image", hint: "set image, or remove it")
        }
        guard name.utf8.count <= 512, let source = Self.source(named: name) else {
            throw fields.error(
                "image", "is not the name of an image",
                hint: "write it like registry.example.com/team/ci:7, without a scheme, "
                    + "or like docker-archive:/srv/ci.tar, with an absolute path")
        }
        self.name = name
        self.source = source
        guard hasAuth else { return }
        guard case .registry(let host, _, _, _) = source else {
            throw fields.error("image_auth", "has no use for an archive", hint: "remove it")
        }
        self.auth = try fields.secret("image_auth", sentTo: [(self.isOnLoopback ? "http://" : "https://") + host])
        guard self.auth != nil else {
            throw fields.error(
                "image_auth", "would put a secret into the definition",
                hint: "write ${secret:NAME}, and store USER:PASSWORD with 'meshnode secrets set NAME --host \(host)'")
        }
    }

    /// The digest in its name.
    package var pinnedDigest: String? { if case .registry(_, _, _, let digest) = self.source { digest } else { nil } }

    /// Nil unless it names a tag in a registry. It includes the login, since another login may not be shown the image.
    package var tagKey: String? {
        guard case .registry(_, _, _, nil) = self.source else { return nil }
        return [self.name, self.auth?.namespace ?? "", self.auth?.name ?? ""].joined(separator: " ")
    }

    /// Such a registry may use plain HTTP, as it may for Docker.
    var isOnLoopback: Bool {
        guard case .registry(let host, _, _, _) = self.source, let name = host.split(separator: ":").first else {
            return false
        }
        // With `-0` or `09` for a number, a resolver would look the host up as a name.
        let numbers = name.split(separator: ".", omittingEmptySubsequences: false)
        let isAddress = numbers.count == 4 && numbers.allSatisfy { UInt8($0)?.description == String($0) }
        return name == "localhost" || isAddress && numbers[0] == "127"
    }

    private static func source(named name: String) -> Source? {
        guard !name.hasPrefix(Self.archivePrefix) else {
            let path = String(name.dropFirst(Self.archivePrefix.count))
            return path.hasPrefix("/") && !path.utf8.contains { $0 < 0x20 } ? .archive(path) : nil
        }
        let pinned = name.split(separator: "@", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        var parts = pinned[0].split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        let hasHost = parts.count > 1 && (parts[0] == "localhost" || parts[0].contains { $0 == "." || $0 == ":" })
        let host = hasHost ? parts.removeFirst() : "docker.io"
        let tagged = parts.removeLast().split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        parts.append(String(tagged[0]))
        let tag = tagged.dropFirst().first.map(String.init)
        let digest = pinned.dropFirst().first
        guard host.allSatisfy(\.isASCII), SecretHost(host) != nil, !host.hasSuffix(":"),
            digest.map(Self.isDigest) ?? true,
            tag?.isIdentifier(bytesMax: 128, punctuation: "._-") ?? true,
            parts.allSatisfy({ part in
                part.isIdentifier(bytesMax: 255, punctuation: "._-") && part == part.lowercased()
                    && part.first?.isPunctuation == false && part.last?.isPunctuation == false
            })
        else { return nil }
        return .registry(host: host, repository: ([host] + parts).joined(separator: "/"), tag: tag, digest: digest)
    }

    private static func isDigest(_ text: String) -> Bool {
        text.hasPrefix("sha256:") && text.utf8.count == 71 && text.dropFirst(7).allSatisfy("0123456789abcdef".contains)
    }
}
