package import AsyncHTTPClient
package import MeshAPI
package import MeshDocuments
internal import MeshRuns
internal import NIOHTTP1

/// The fields `headers` and `api_key_header` of a tool or a model.
package struct RequestHeaders: Sendable {
    private static let secretHeaders = ["authorization", "proxy-authorization", "cookie", "api-key", "x-api-key"]
    private static let managedHeaders = ["idempotency-key", "content-length", "transfer-encoding", "connection"]

    package private(set) var values: [String: String] = [:]
    package private(set) var keyHeader: String?

    /// The stored secrets that the values name.
    package private(set) var secrets: [SecretReference] = []

    init() {}

    package init(_ fields: FieldReader, sentTo url: Endpoint) throws {
        self.keyHeader = try fields.optional("api_key_header")
        guard self.keyHeader.map(Self.isSettable) ?? true else {
            throw fields.error("api_key_header", "is not a header that can be set")
        }
        self.values = try fields.optional("headers") ?? [:]
        guard let section = try fields.section("headers") else { return }
        let hasKey = ["api_key", "api_key_env", "api_key_file", "oauth", "token"].contains { fields.states($0) }
        for (name, value) in self.values.sorted(by: <) {
            let header = name.lowercased()
            let named = VariableExpansion(value).secretNames
            self.secrets += named.map { section.secret(named: $0, in: name, sentTo: [url.location]) }
            guard !(Self.secretHeaders + [self.keyHeader?.lowercased()]).contains(header) || !named.isEmpty else {
                let hint =
                    "definitions are stored and shown; write ${secret:NAME} in the header after 'meshnode secrets set'. "
                    + "A model or a webhook also takes api_key_env or api_key_file"
                throw section.error(name, "would put a secret into the definition", hint: hint)
            }
            guard header != "proxy-authorization", !hasKey || header != self.keyHeader?.lowercased() ?? "authorization"
            else { throw section.error(name, "would replace another credential", hint: "remove the header") }
            guard Self.isSettable(name) else { throw section.error(name, "is not a header that can be set") }
            guard try section.required(name, as: String.self).utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) else {
                throw section.error(name, "must be one line of ASCII")
            }
        }
        // A server that hosts several sites would pass the secret on to the one that this names.
        if let name = self.values.keys.first(where: { $0.lowercased() == "host" }),
            !self.secrets.isEmpty || fields.states("api_key") || fields.states("oauth", "client_secret")
        {
            throw section.error(name, "cannot be combined with a stored secret", hint: "put the host into the URL")
        }
    }

    /// Whether a further header may have this name.
    package func leavesFree(_ header: String) -> Bool {
        let taken = Self.secretHeaders + ["host", "content-type", "user-agent", "traceparent", self.keyHeader ?? ""]
        return Self.isSettable(header)
            && !(taken + self.values.keys).contains { $0.lowercased() == header.lowercased() }
    }

    private static func isSettable(_ header: String) -> Bool {
        header.isIdentifier(bytesMax: 128, punctuation: "-_.") && !self.managedHeaders.contains(header.lowercased())
    }

    /// Returns the secrets in the headers, with the stored ones apart.
    package func add(to request: inout HTTPClientRequest) async throws(AgentError) -> (
        others: [String], stored: [String]
    ) {
        var secrets = [String]()
        var stored = [String: String]()
        await SecretVault.fetchKeys(for: self.secrets)
        for reference in self.secrets { stored[reference.name] = try reference.value() }
        for (name, value) in self.values {
            let expansion = VariableExpansion(value, secrets: stored)
            try expansion.check("the header \(name)", failingWith: .apiKeyMissing)
            secrets += expansion.values
            if expansion.secretNames.isEmpty { secrets += Credentials.found(inHeader: expansion.text, named: name) }
            // The HTTP client's own error would quote the value, which may be a secret.
            var expanded = expansion.text
            while expanded.last?.isWhitespace == true { expanded.removeLast() }
            guard expanded.utf8.allSatisfy({ 0x20...0x7E ~= $0 || $0 == 0x09 }) else {
                throw AgentError(
                    .invalidArgument, "a variable in the header \(name) is not one line of ASCII",
                    hint: "correct it in the node's environment")
            }
            request.headers.replaceOrAdd(name: name, value: expanded)
        }
        return (secrets, Array(stored.values))
    }
}
