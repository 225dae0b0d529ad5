internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import NIOHTTP1

/// The frames that a client sends (docs/reference/connection.md).
enum RequestFrame {
    static let bodyBytesMax = 256 << 10

    static func encode(_ request: NodeAPI.Request, id: Int) -> [UInt8] {
        let headers = Dictionary(request.headers.map { ($0.0, Self.trimmed($0.1)) }) { $0 + ", " + $1 }
        var frame = Array(#"{"id":\#(id),"method":"\#(request.method)","path":"#.utf8)
        frame += JSON.encode(request.path) + #","headers":"#.utf8 + JSON.encode(headers)
        // Only the requests with a key have waited for room in the window.
        if headers["Idempotency-Key"] == nil { frame += #","waits":true"#.utf8 }
        if let body = request.body {
            let isOneLine = headers["Content-Type"] == "application/json" && !body.contains(0x0A) && isJSON(body)
            frame += isOneLine ? #","body":"#.utf8 + body : #","base64":"#.utf8 + JSON.encode(Base64.encode(body))
        }
        return frame + [UInt8(ascii: "}")]
    }

    static func read(_ id: Int) -> [UInt8] { Array(#"{"id":\#(id),"read":1}"#.utf8) }
    static func cancel(_ id: Int) -> [UInt8] { Array(#"{"id":\#(id),"cancel":true}"#.utf8) }

    /// HTTP ignores the spaces at the ends of a header's value, and a frame that has them is refused.
    static func trimmed(_ value: String) -> String {
        var rest = value.utf8.drop { $0 == UInt8(ascii: " ") }
        while rest.last == UInt8(ascii: " ") { rest = rest.dropLast() }
        return String(decoding: rest, as: UTF8.self)
    }
}

/// One frame of a response.
struct ResponseFrame: Sendable {
    let id: Int
    /// Only a response's first frame has it.
    let head: (status: HTTPResponseStatus, headers: HTTPHeaders)?
    let bytes: [UInt8]
    let hasMore: Bool
    let isBroken: Bool

    /// Nil for a frame that belongs to no request.
    init?(_ line: [UInt8]) throws {
        guard let members = jsonMembers(of: line), let id = members["id"] else { return nil }
        func value<Value: Decodable>(_ name: String, as type: Value.Type) throws -> Value? {
            try members[name].map { try JSON.decode(type, from: line[$0]) }
        }
        self.id = try JSON.decode(Int.self, from: line[id])
        let headers = try value("headers", as: [String: String].self) ?? [:]
        self.head = try value("status", as: Int.self).map {
            (HTTPResponseStatus(statusCode: $0), HTTPHeaders(headers.map { ($0.key, $0.value) }))
        }
        self.bytes =
            try members["body"].map { Array(line[$0]) } ?? value("text", as: String.self).map { Array($0.utf8) }
            ?? value("base64", as: String.self).flatMap(Base64.decode) ?? []
        self.hasMore = members["more"] != nil
        self.isBroken = members["broken"] != nil
    }
}
