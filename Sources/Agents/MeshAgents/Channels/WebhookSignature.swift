internal import CSodium
internal import MeshAPI

/// The signatures in a request's headers, in the scheme of its sender. All but GitLab's token use HMAC-SHA256.
package struct WebhookSignature {
    enum Scheme: String { case github, stripe, slack, standard, gitlab }

    private static let toleranceSeconds: UInt64 = 300

    let scheme: Scheme
    /// The delivery id, where a header has it.
    private(set) var id: String?
    private var timestamp = ""
    /// A sender that is changing its secret sends several.
    private let offered: [Substring]

    /// GitLab may send a signature and a token, each with a secret of its own.
    static func all(in header: (String) -> String?) -> [WebhookSignature] {
        [Self(header), Self(tokenIn: header)].compactMap(\.self)
    }

    private init?(tokenIn header: (String) -> String?) {
        guard let token = header("X-Gitlab-Token"), !token.isEmpty else { return nil }
        self.scheme = .gitlab
        // The time of a comparison would reveal the secret's length.
        self.offered = [Self.hex(of: [], secret: token)[...]]
        self.id = [header("Idempotency-Key"), header("webhook-id")].compactMap(\.self).first { !$0.isEmpty }
    }

    /// Nil for a request without a signature.
    private init?(_ header: (String) -> String?) {
        if let signature = header("X-Hub-Signature-256") {
            self.scheme = .github
            self.offered = [signature[...]]
            self.id = header("X-GitHub-Delivery")
        } else if let parts = header("Stripe-Signature")?.split(whereSeparator: { $0 == "," || $0 == " " }) {
            self.scheme = .stripe
            self.offered = parts
            self.timestamp = String(parts.first { $0.hasPrefix("t=") }?.dropFirst(2) ?? "")
        } else if let signature = header("X-Slack-Signature") {
            self.scheme = .slack
            self.offered = [signature[...]]
            self.timestamp = header("X-Slack-Request-Timestamp") ?? ""
        } else if let prefix = ["webhook", "svix"].first(where: { header($0 + "-signature") != nil }) {
            (self.scheme, self.offered) = (.standard, header(prefix + "-signature")?.split(separator: " ") ?? [])
            (self.id, self.timestamp) = (header(prefix + "-id"), header(prefix + "-timestamp") ?? "")
        } else {
            return nil
        }
    }

    func matches(_ body: [UInt8], secret: String) -> Bool {
        let expected: String? =
            switch self.scheme {
            case .github: "sha256=" + Self.hex(of: body, secret: secret)
            case .stripe: "v1=" + Self.hex(of: "\(self.timestamp).".utf8 + body, secret: secret)
            case .slack: "v0=" + Self.hex(of: "v0:\(self.timestamp):".utf8 + body, secret: secret)
            case .standard: Self.standard(of: "\(self.id ?? "").\(self.timestamp).".utf8 + body, secret: secret)
            case .gitlab: Self.hex(of: [], secret: secret)
            }
        guard let expected else { return false }
        return self.offered.contains { Channel.isEqual(String($0), expected) }
    }

    /// GitHub signs no time, and GitLab's token signs nothing.
    var isFresh: Bool {
        let now = wallClock() / 1_000
        let time = UInt64(self.timestamp) ?? 0
        return [.github, .gitlab].contains(self.scheme) || max(now, time) - min(now, time) <= Self.toleranceSeconds
    }

    /// The value of `webhook-signature`. Nil unless the secret is base64, with or without `whsec_` and padding.
    package static func standard(of content: [UInt8], secret: String) -> String? {
        let text = String(secret.trimmingPrefix("whsec_").prefix { $0 != "=" })
        guard let key = Base64.decode(text + String(repeating: "=", count: -text.count & 3)), !key.isEmpty else {
            return nil
        }
        return "v1," + Base64.encode(Self.code(of: content, key: key))
    }

    static func hex(of content: [UInt8], secret: String) -> String {
        Self.code(of: content, key: Array(secret.utf8)).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    package static func code(of content: [UInt8], key: [UInt8]) -> [UInt8] {
        var state = crypto_auth_hmacsha256_state()
        var code = [UInt8](repeating: 0, count: 32)
        // Each call gets its buffer's size, and the code has 32 bytes.
        _ = unsafe crypto_auth_hmacsha256_init(&state, key, key.count)
        _ = unsafe crypto_auth_hmacsha256_update(&state, content, UInt64(content.count))
        _ = unsafe crypto_auth_hmacsha256_final(&state, &code)
        return code
    }
}
