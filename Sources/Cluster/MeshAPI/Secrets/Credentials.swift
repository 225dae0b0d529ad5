internal import FoundationEssentials

/// Recognizes credentials where a definition does not mark them: in URLs, headers, variables and arguments.
package enum Credentials {
    /// Shorter texts also occur by chance, and replacing them would damage a response.
    package static let bytesMin = 8

    private static let words: Set<Substring> = [
        "auth", "authorization", "cookie", "credential", "credentials", "dsn", "key", "pass", "passphrase", "passwd",
        "pat", "sig", "signature",
    ]
    private static let endings = ["apikey", "password", "secret", "token"]
    /// A name that ends in one of these tells about a credential, such as `TOKEN_FILE`.
    private static let qualifiers: Set<Substring> = [
        "audience", "dir", "domain", "endpoint", "env", "file", "header", "host", "id", "issuer", "limit", "method",
        "mode", "name", "path", "prefix", "provider", "region", "scope", "sock", "type", "uri", "url", "user",
        "version",
    ]
    /// A key of these kinds opens nothing.
    private static let plainKeys: Set<Substring> = [
        "cache", "idempotency", "issue", "object", "partition", "sort",
    ]
    /// A header or a parameter whose name ends in one of these identifies something, however random its value looks.
    private static let identifiers: Set<Substring> = [
        "account", "agent", "id", "model", "name", "organization", "project", "tenant", "version", "workspace",
    ]
    /// In a URL's path, a name or an id follows these.
    private static let collections: Set<Substring> = [
        "a2a", "accounts", "agents", "boards", "calendars", "channels", "collections", "customers", "databases",
        "datasets", "deployments", "documents", "indexes", "models", "orders", "organizations", "orgs", "pages",
        "products", "projects", "repos", "spreadsheets", "tables", "tenants", "users", "workspaces",
    ]
    /// What begins with one of these names an operation, such as `reset-password-request`.
    private static let verbs: Set<Substring> = [
        "change", "check", "count", "create", "delete", "fetch", "forgot", "generate", "get", "list", "refresh",
        "request", "reset", "revoke", "rotate", "send", "set", "update", "validate", "verify",
    ]

    /// Whether a variable, a header, a parameter or a flag with this name holds a credential.
    package static func isName(_ name: String) -> Bool {
        let parts = self.words(of: name)
        guard let last = parts.last, !self.qualifiers.contains(last) else { return false }
        // It holds the name of one of git's settings.
        if name.hasPrefix("GIT_CONFIG_KEY_") { return false }
        if parts.count > 1, last == "key", self.plainKeys.contains(parts[parts.count - 2]),
            !self.isName(parts.dropLast().joined(separator: "_"))
        {
            return false
        }
        return parts.contains { part in self.words.contains(part) || self.endings.contains { part.hasSuffix($0) } }
    }

    /// Whether a text looks generated, or calls itself a secret.
    package static func isToken(_ text: String) -> Bool {
        guard text.utf8.count >= 12, text.utf8.allSatisfy({ $0 > 0x20 }) else { return false }
        let runs = text.utf8.split { !$0.isAlphanumeric }
        let lower = text.lowercased()
        let isPhrase = runs.count > 2 && !self.verbs.contains(self.words(of: text).first ?? "")
        if text.utf8.contains(where: \.isDigit) || isPhrase, self.endings.contains(where: lower.contains) {
            return true
        }
        return runs.contains { run in
            let digits = run.count(where: \.isDigit)
            if digits == 0 { return run.count >= 20 && (lower.contains("secret") || !self.isPronounceable(run)) }
            // Digits alone are a date or an id.
            return run.count >= 20 || digits >= 2 && digits < run.count && run.count >= 8
        }
    }

    /// Words that are written together, such as `createCustomerInvoice`. Few random letters pass for that.
    private static func isPronounceable(_ letters: some Collection<UInt8>) -> Bool {
        let vowels = letters.map { "aeiouy".utf8.contains($0 | 0x20) }
        let capitals = letters.count { $0 < 0x61 }
        let consonantsMax = vowels.split(separator: true).map(\.count).max() ?? 0
        return capitals * 4 <= letters.count && vowels.count { $0 } * 10 >= letters.count * 3 && consonantsMax <= 4
    }

    private static func words(of name: String) -> [Substring] {
        name.lowercased().split { !$0.isLetter && !$0.isNumber }
    }

    /// Whether a header or a parameter with this name holds an id that opens nothing.
    private static func isIdentifier(_ name: String) -> Bool {
        let parts = self.words(of: name.hasSuffix("Id") ? name.dropLast(2) + "_id" : name)
        return self.identifiers.contains(parts.last ?? "")
            && !parts.contains { ["client", "session"].contains($0) || self.isName(String($0)) }
    }

    /// Whether a person may have chosen it, as `survey2024`. The long id of an unlisted repository is what opens it.
    private static func mayBeName(_ segment: Substring) -> Bool {
        segment.utf8.split { !$0.isAlphanumeric }.allSatisfy { $0.count < 20 }
    }

    /// False for what would damage ordinary text if it were replaced: `postgres`, `not-needed`.
    package static func isDistinctive(_ secret: String) -> Bool {
        guard self.bytesMin..<12 ~= secret.utf8.count else { return secret.utf8.count >= 12 }
        return !secret.allSatisfy { $0.isLowercase || "-_ ".contains($0) } || secret.hasPrefix("sk-")
            || (self.endings + ["key"]).contains { secret.hasSuffix($0) && secret != $0 }
    }

    /// The credentials in the value of a variable or a flag.
    package static func found(in value: String, named name: String) -> [String] {
        let isPhrase = value.utf8.count < 20 && value.allSatisfy { $0.isLowercase || "-_ ".contains($0) }
        guard self.isName(name), !isPhrase, !value.hasPrefix("/") || self.isToken(value) else {
            return self.found(inURL: value)
        }
        return self.parts(of: value)
    }

    /// The credentials in the value of a header.
    package static func found(inHeader value: String, named name: String) -> [String] {
        let found = self.found(in: value, named: name)
        // The rules for URLs have judged the parts of one.
        let words = self.isIdentifier(name) ? [] : value.split(separator: " ").filter { !$0.contains("://") }
        return found + words.map(String.init).filter(self.isToken)
    }

    /// In the user info, the path and the query, as written and decoded. Empty if the text is no URL.
    ///
    /// - Parameter hasNames: its path has names, as that of a git repository does.
    package static func found(inURL text: String, hasNames: Bool = false) -> [String] {
        guard text.contains("://"), let url = URLComponents(string: text) else { return [] }
        var found = [url.password, url.percentEncodedPassword].compactMap(\.self)
        var candidates = [url.user].compactMap(\.self)
        let hasNames = hasNames || url.path.split(separator: "/").contains { $0.hasSuffix(".git") }
        for path in [url.path, url.percentEncodedPath] {
            let segments = path.split(separator: "/")
            candidates += zip([""] + segments, segments)
                .filter { !self.collections.contains($0) && !(hasNames && self.mayBeName($1)) }.map { String($1) }
        }
        for item in (url.queryItems ?? []) + (url.percentEncodedQueryItems ?? []) {
            let value = item.value ?? item.name
            if self.isName(item.name) {
                found.append(value)
            } else if !self.isIdentifier(item.name) {
                candidates.append(value)
            }
        }
        return (found + candidates.filter(self.isToken)).filter(self.isDistinctive)
    }

    /// A secret, and what may be quoted of it alone: the token after a scheme, or the password in a database's address.
    package static func parts(of secret: String) -> [String] {
        let words = secret.split(separator: " ")
        var parts = [secret] + self.found(inURL: secret)
        if words.count == 2, !words[0].contains("=") { parts.append(String(words[1])) }
        parts += words.filter { $0.hasPrefix("password=") }.map { String($0.dropFirst("password=".count)) }
        return parts.filter(self.isDistinctive)
    }
}
