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
        case stored(SecretReference)

        public static let hint =
            "definitions are stored and shown; name a variable with api_key_env, or a file with api_key_file, "
            + "or write api_key: ${secret:NAME} after 'meshnode secrets set'"
        private static let fileBytesMax = 16 << 10

        /// Reads `api_key`, `api_key_env` and `api_key_file`, or the same fields of another secret. Nil if there is none.
        public init?(in fields: FieldReader, named secret: String = "api_key", sentTo urls: [Endpoint]) throws {
            let variable = secret + "_env"
            let file = secret + "_file"
            if let reference = try fields.secret(secret, sentTo: urls.map(\.location)) {
                for other in [variable, file] where try fields.has(other) {
                    throw fields.error(other, "cannot be combined with \(secret)", hint: "keep one of them")
                }
                self = .stored(reference)
                return
            }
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
            case .stored(let reference): reference.description
            }
        }

        package var reference: SecretReference? { if case .stored(let reference) = self { reference } else { nil } }

        /// For an address that the definition does not state.
        func sent(to url: String) -> Source {
            guard var reference = self.reference else { return self }
            reference.destinations.append(url)
            return .stored(reference)
        }

        /// Like `read`, but a new member first gets the key of a stored secret from the others.
        package func resolve() async throws(AgentError) -> APIKey {
            await SecretVault.fetchKeys(for: self.reference.map { [$0] } ?? [])
            return try self.read()
        }

        public func read() throws(AgentError) -> APIKey {
            let key = try self.key()
            switch self {
            case .environment, .file: Secrets.add(key.value)
            case .stored: return key.hiding(stored: [key.value])
            case .request: break
            }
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
                case .stored(let reference): Optional(Array(try reference.value().utf8))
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
    /// The request's stored secrets. `Secrets` does not know those of teams, so every response must pass `echoes`.
    private(set) var stored: [String] = []
    package private(set) var echoes: EchoFilter?
    /// What a caller has chosen of the request.
    package var sent = JSONValue.null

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
        let secrets = (self.others + [self.value]).filter { !self.stored.contains($0) }
        let bytes = self.echoes?.redact(bytes, isError: parts) ?? bytes
        guard parts else { return Redactor(secrets).redact(bytes) }
        var windows = Set(secrets.flatMap { Self.windows(of: Array($0.utf8)) })
        // A part that the request has spelled out is a guess, and replacing it would say that the guess is right.
        if Redactor(patterns: windows).redact(bytes) != bytes {
            windows.subtract(Self.windows(of: JSON.encode(self.sent)))
        }
        return Redactor(patterns: windows + (secrets + self.doubtful).map { Array($0.utf8) }).redact(bytes)
    }

    private static func windows(of text: [UInt8]) -> some Sequence<[UInt8]> {
        let width = min(Credentials.bytesMin, text.count)
        return (0...text.count - width).lazy.map { Array(text[$0..<$0 + width]) }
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

    package func hiding(stored values: [String]) -> APIKey {
        guard !values.isEmpty else { return self }
        var key = self
        key.stored += values
        key.echoes = EchoFilter(key.stored)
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
    var start = Array(bytes.prefix(8 * charactersMax))
    if let echoes = key?.echoes, start.count == 8 * charactersMax {
        start = echoes.redact(start, isError: true).dropLast(EchoFilter.tailBytes)
    }
    start = Secrets.redactor.redact(start)
    let words = String(decoding: key?.redact(start, parts: true) ?? start, as: UTF8.self).unicodeScalars.split {
        $0.properties.isWhitespace || $0.properties.generalCategory == .control
    }
    let line = words.map { String($0) }.joined(separator: " ").unicodeScalars
    return String(line.prefix(charactersMax)) + (line.count > charactersMax ? "…" : "")
}
