internal import NIOHTTP1

/// Which headers pass the proxy.
enum ForwardedHeaders {
    /// They describe one connection. The proxy writes its own.
    private static let ofConnection: Set = [
        "alt-svc", "connection", "content-length", "expect", "host", "http2-settings", "keep-alive",
        "proxy-authenticate", "proxy-authorization", "proxy-connection", "te", "trailer", "transfer-encoding",
        "upgrade",
    ]
    /// With these, some servers take another method, host or path than the one that the rules have checked.
    private static let overrides: Set = [
        "destination", "forwarded", "x-forwarded-host", "x-forwarded-prefix", "x-forwarded-uri", "x-host",
        "x-http-host-override", "x-http-method", "x-http-method-override", "x-method-override", "x-original-uri",
        "x-original-url", "x-rewrite-url",
    ]

    static func isReserved(_ name: String) -> Bool {
        Self.ofConnection.contains(Self.normalized(name)) || Self.overrides.contains(Self.normalized(name))
    }

    static func check(ofRequest headers: HTTPHeaders) throws(Refusal) {
        if let name = headers.map(\.name).first(where: { Self.overrides.contains(Self.normalized($0)) }) {
            throw Refusal("the header \(name) could override its method or its URL, which no rule can allow")
        }
        // Java and Cargo offer these two by default, and go on without them.
        guard Self.values(of: "upgrade", in: headers).allSatisfy({ $0 == "h2c" || $0.hasPrefix("tls/") }) else {
            throw Refusal("no rule can allow an upgrade, such as to a WebSocket")
        }
        guard [[], ["chunked"]].contains(Self.values(of: "transfer-encoding", in: headers)) else {
            throw Refusal("the only supported Transfer-Encoding is chunked")
        }
    }

    /// With `Content-Length`, which the decoder has checked. `added` replaces headers with the same names.
    static func passing(_ headers: HTTPHeaders, adding added: HTTPHeaders = [:]) -> HTTPHeaders {
        let dropped = Self.ofConnection.union(added.map { Self.normalized($0.name) })
        var passing = added
        for (name, value) in headers where !dropped.contains(Self.normalized(name)) {
            passing.add(name: name, value: value)
        }
        if let length = headers.first(name: "Content-Length") { passing.add(name: "Content-Length", value: length) }
        return passing
    }

    /// In lowercase.
    static func values(of name: String, in headers: HTTPHeaders) -> [String] {
        headers.filter { $0.name.utf8.count == name.utf8.count && Self.normalized($0.name) == name }
            .map { $0.value.lowercased() }
    }

    /// CGI and its descendants do not tell `_` from `-`.
    private static func normalized(_ name: String) -> String {
        String(decoding: name.lowercased().utf8.map { $0 == UInt8(ascii: "_") ? UInt8(ascii: "-") : $0 }, as: UTF8.self)
    }
}
