internal import MeshAPI

/// The headers that repeat parts of a request in MCP 2026-07-28, so that a gateway can route it without reading the body.
struct MCPHeaders: Sendable {
    /// Those of the tool that is being called.
    @TaskLocal static var current = MCPHeaders()

    private static let annotation = "x-mcp-header"
    /// These keywords hold data, in which the annotation's name means nothing.
    private static let dataKeywords = ["const", "default", "enum", "examples"]

    /// The path of an argument, by the name that its header has after `Mcp-Param-`.
    private var paths: [String: [String]] = [:]

    private init() {}

    /// Nil if an annotation in the tool's schema breaks the specification's rules.
    init?(of schema: JSONValue) {
        guard self.add(schema, at: []) else { return nil }
    }

    /// `path` is nil below any keyword other than `properties`.
    private mutating func add(_ schema: JSONValue, at path: [String]?) -> Bool {
        if let annotation = schema[Self.annotation] {
            let types = (schema["type"].map { $0.array ?? [$0] } ?? []).map(\.text).filter { $0 != "null" }
            guard let path, !path.isEmpty, let name = annotation.string?.lowercased(), self.paths[name] == nil,
                !name.isEmpty, name.utf8.allSatisfy(Self.isTokenByte),
                types.allSatisfy({ ["string", "integer", "boolean"].contains($0) })
            else { return false }
            self.paths[name] = path
        }
        for inner in schema.array ?? [] {
            guard self.add(inner, at: nil) else { return false }
        }
        for (keyword, value) in schema.object ?? [:] where !Self.dataKeywords.contains(keyword) {
            guard keyword == "properties" else {
                guard self.add(value, at: nil) else { return false }
                continue
            }
            for (name, property) in value.object ?? [:] {
                guard self.add(property, at: path.map { $0 + [name] }) else { return false }
            }
        }
        return true
    }

    /// RFC 9110, 5.6.2.
    private static func isTokenByte(_ byte: UInt8) -> Bool {
        0x21...0x7E ~= byte && !#""(),/:;<=>?@[\]{}"#.utf8.contains(byte)
    }

    func fields(for message: JSONValue) -> [(String, String)] {
        guard let method = message["method"]?.string else { return [] }
        guard method == "tools/call", let call = message["params"] else { return [("Mcp-Method", method)] }
        var fields = [("Mcp-Method", method), ("Mcp-Name", Self.encoded(call["name"]?.text ?? ""))]
        for (name, path) in self.paths {
            let value = path.reduce(call["arguments"]) { $0?[$1] } ?? .null
            if value != .null { fields.append(("Mcp-Param-" + name, Self.encoded(value.text))) }
        }
        return fields
    }

    private static func encoded(_ text: String) -> String {
        let isPlain =
            text.utf8.allSatisfy { 0x20...0x7E ~= $0 } && !text.hasPrefix(" ") && !text.hasSuffix(" ")
            && !(text.hasPrefix("=?base64?") && text.hasSuffix("?="))
        return isPlain ? text : "=?base64?\(Base64.encode(Array(text.utf8)))?="
    }
}
