internal import FoundationEssentials
internal import Glibc
public import MeshAPI
public import MeshDocuments

/// A secret for one request. It prints as a placeholder.
public struct APIKey: Hashable, Sendable, CustomStringConvertible {
    /// Where a node finds a key. It is read for every request, so a file can be rotated.
    public enum Source: Sendable, CustomStringConvertible {
        case environment(String)
        case file(String)
        /// The caller has sent it.
        case request(APIKey)

        public static let hint =
            "definitions are stored and shown; name a variable with api_key_env, or a file with api_key_file"
        private static let fileBytesMax = 16 << 10

        /// Reads `api_key_env` and `api_key_file`, or the same fields of another secret. Nil if there is neither.
        public init?(in fields: FieldReader, named secret: String = "api_key") throws {
            let (variable, file) = (secret + "_env", secret + "_file")
            if try fields.has(secret) {
                throw fields.error(secret, "is not allowed", hint: Self.hint.replacing("api_key", with: secret))
            }
            // Astromesh's files write an empty text for none.
            func text(_ key: String) throws -> String? {
                try fields.optional(key, as: String.self).flatMap { $0.isEmpty ? nil : $0 }
            }
            switch (try text(variable), try text(file)) {
            case (nil, nil): return nil
            case (let name?, nil):
                // The value is not repeated, since it may be the key itself.
                guard name.first?.isNumber == false,
                    name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") })
                else { throw fields.error(variable, "must be the name of an environment variable, not a key") }
                guard !Secrets.meshVariables.contains(name) else {
                    throw fields.error(variable, "must not name a secret of the mesh")
                }
                self = .environment(name)
            case (nil, let path?):
                guard path.hasPrefix("/"), !path.utf8.contains(0) else {
                    throw fields.error(file, "must be an absolute path")
                }
                self = .file(path)
            default: throw fields.error(file, "cannot be combined with \(variable)", hint: "keep one of them")
            }
        }

        public var description: String {
            switch self {
            case .environment(let name): "the environment variable \(name)"
            case .file(let path): "the file \(path)"
            case .request: "the request's header"
            }
        }

        public func read() throws(AgentError) -> APIKey {
            let key = try self.key()
            if case .request = self {} else { Secrets.add(key.value) }
            return key
        }

        /// For `Secrets` itself.
        package func peek() -> String? { try? self.key().value }

        private func key() throws(AgentError) -> APIKey {
            let bytes =
                switch self {
                case .environment(let name): ProcessInfo.processInfo.environment[name].map { Array($0.utf8) }
                case .file(let path): Self.contents(of: path)
                case .request(let key): Optional(Array(key.value.utf8))
                }
            var key = (bytes ?? []).drop { $0 <= 0x20 }
            while let last = key.last, last <= 0x20 { key.removeLast() }
            guard !key.isEmpty else {
                throw AgentError(
                    .apiKeyMissing, "\(self) is missing, unreadable or empty on this node",
                    hint: "provide it to the daemon of every node that may run the agent")
            }
            guard key.allSatisfy({ (0x20..<0x7F).contains($0) }) else {
                throw AgentError(
                    .apiKeyMissing, "\(self) is not one line of ASCII", hint: "it must hold only the key")
            }
            return APIKey(value: String(decoding: key, as: UTF8.self))
        }

        /// Does not block on a pipe, and reads no more than the limit.
        private static func contents(of path: String) -> [UInt8]? {
            // The path and the buffer outlive the calls, and `read` gets the buffer's size.
            let file = unsafe open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
            guard file >= 0 else { return nil }
            defer { close(file) }
            var bytes = [UInt8](repeating: 0, count: self.fileBytesMax + 1)
            let count = unsafe Glibc.read(file, &bytes, bytes.count)
            return (0...self.fileBytesMax).contains(count) ? Array(bytes[..<count]) : nil
        }
    }

    let value: String
    /// The request's other secrets, which `redact` replaces too.
    private var others: [String] = []
    /// What may be a secret, and is replaced only in errors.
    private var doubtful: [String] = []

    init(value: String) { self.value = value }

    public static func == (left: APIKey, right: APIKey) -> Bool { left.value == right.value }
    public func hash(into hasher: inout Hasher) { hasher.combine(self.value) }

    public var description: String { Redactor.placeholder }

    /// For uses other than an HTTP header, such as a signature.
    public func revealSecret() -> String { self.value }

    /// Replaces the key in a server's text, also one that `Secrets` does not know: a caller's, or an issued token.
    /// With `parts`, also every run of 8 or more of its characters, because
    /// error messages quote keys shortened or escaped.
    public func redact(_ bytes: [UInt8], parts: Bool) -> [UInt8] {
        let secrets = self.others + [self.value]
        guard parts else { return Redactor(secrets).redact(bytes) }
        let windows = secrets.map { Array($0.utf8) }.flatMap { secret in
            let width = min(Credentials.bytesMin, secret.count)
            return (0...secret.count - width).map { Array(secret[$0..<$0 + width]) }
        }
        return Redactor(patterns: windows + self.doubtful.map { Array($0.utf8) }).redact(bytes)
    }
}

extension APIKey {
    /// What to remove from the response to a request that has carried `key` and these values.
    package static func hiding(_ values: [String], inErrors doubtful: [String], beside key: APIKey?) -> APIKey {
        var key = key ?? APIKey(value: "")
        key.others = values.filter { $0.utf8.count >= Credentials.bytesMin }
        key.doubtful = doubtful.filter { $0.utf8.count >= Credentials.bytesMin }
        return key
    }

    /// A token that a server has issued. Nil if it cannot stand in a header.
    package init?(token: String) {
        guard !token.isEmpty, token.utf8.allSatisfy({ (0x21..<0x7F).contains($0) }) else { return nil }
        self.init(value: token)
    }
}

/// The start of an outside text for an error message: one line, without control characters or secrets.
public func excerpt(of bytes: some Sequence<UInt8>, hiding key: APIKey?) -> String {
    let charactersMax = 400
    let start = Secrets.redactor.redact(Array(bytes.prefix(8 * charactersMax)))
    let words = String(decoding: key?.redact(start, parts: true) ?? start, as: UTF8.self).unicodeScalars.split {
        $0.properties.isWhitespace || $0.properties.generalCategory == .control
    }
    let line = words.map { String($0) }.joined(separator: " ").unicodeScalars
    return String(line.prefix(charactersMax)) + (line.count > charactersMax ? "…" : "")
}
