internal import HTTPTypes
internal import HummingbirdCore

extension Request {
    /// Clients of A2A and MCP append a slash to a URL, and those of A2A may write `page_size` for `pageSize`.
    func withProtocolSpellings() -> Request {
        let path = self.uri.path
        guard path == "/mcp/" || path.hasPrefix("/a2a/") else { return self }
        let query = self.uri.query?.split(separator: "&").map { pair in
            let name = pair.prefix { $0 != "=" }
            return String(name).lowerCamelCased + String(pair.dropFirst(name.count))
        }
        var head = self.head
        head.path =
            (path.hasSuffix("/") ? String(path.dropLast()) : path)
            + (query.map { "?" + $0.joined(separator: "&") } ?? "")
        return Request(head: head, body: self.body)
    }
}

extension String {
    /// The JSON name of a field of a protocol buffer.
    var lowerCamelCased: String {
        let words = self.split(separator: "_", omittingEmptySubsequences: false)
        return String(words[0]) + words.dropFirst().map { $0.prefix(1).uppercased() + String($0.dropFirst()) }.joined()
    }
}
