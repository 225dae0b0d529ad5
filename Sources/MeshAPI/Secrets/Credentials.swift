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
        "dir", "endpoint", "env", "file", "header", "host", "id", "method", "mode", "name", "path", "sock", "type",
        "url", "user",
    ]
    /// In a URL's path, a name follows these.
    private static let collections: Set<Substring> = ["a2a", "agents", "collections", "deployments", "models"]

    /// Whether a variable, a header, a parameter or a flag with this name holds a credential.
    package static func isName(_ name: String) -> Bool {
        let parts = name.lowercased().split { !$0.isLetter && !$0.isNumber }
        guard let last = parts.last, !self.qualifiers.contains(last) else { return false }
        return parts.contains { part in self.words.contains(part) || self.endings.contains { part.hasSuffix($0) } }
    }

    /// Whether a text looks generated, or calls itself a secret.
    package static func isToken(_ text: String) -> Bool {
        guard text.utf8.count >= 12, text.utf8.allSatisfy({ $0 > 0x20 }) else { return false }
        let runs = text.utf8.split { !$0.isAlphanumeric }
        let lower = text.lowercased()
        if text.utf8.contains(where: \.isDigit) || runs.count > 2, self.endings.contains(where: lower.contains) {
            return true
        }
        return runs.contains { run in
            let digits = run.count(where: \.isDigit)
            // Eight digits are often a date.
            return run.count >= 20 || digits >= 2 && run.count >= (digits == run.count ? 9 : 8)
        }
    }

    /// False for what would damage ordinary text if it were replaced: `postgres`, `not-needed`.
    package static func isDistinctive(_ secret: String) -> Bool {
        secret.utf8.count >= 12
            || secret.utf8.count >= self.bytesMin && !secret.allSatisfy { $0.isLowercase || "-_ ".contains($0) }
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
        self.found(in: value, named: name) + value.split(separator: " ").map(String.init).filter(self.isToken)
    }

    /// In the user info, the path and the query, as written and decoded. Empty if the text is no URL.
    package static func found(inURL text: String) -> [String] {
        guard text.contains("://"), let url = URLComponents(string: text) else { return [] }
        var found = [url.password, url.percentEncodedPassword].compactMap(\.self)
        var candidates = [url.user].compactMap(\.self)
        for path in [url.path, url.percentEncodedPath] {
            let segments = path.split(separator: "/")
            candidates += zip([""] + segments, segments).filter { !self.collections.contains($0.0) }.map { String($1) }
        }
        for item in (url.queryItems ?? []) + (url.percentEncodedQueryItems ?? []) {
            let value = item.value ?? item.name
            if self.isName(item.name) { found.append(value) } else { candidates.append(value) }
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
