internal import HTTPTypes
internal import MeshAPI
internal import MeshCore

/// What a client sends over its connection. `docs/reference/connection.md` has the format.
enum ClientFrame {
    case request(UInt64, FrameRequest)
    /// The frame has an id, so only its own request fails.
    case invalid(UInt64, MeshError)
    case read(UInt64, frames: Int)
    case cancel(UInt64)
    /// The connection's credential, or its renewal.
    case token(String)

    /// Throws if the frame has neither an id nor a token.
    init(_ line: [UInt8]) throws(MeshError) {
        let outline = JSONOutline(of: line, opening: ["headers"])
        if let members = outline?.members, members.count == 1, let range = members["token"] {
            guard let token = try? JSON.decode(String.self, from: line[range]) else {
                throw MeshError(.invalidArgument, "a frame's 'token' must be a string")
            }
            self = .token(token)
            return
        }
        guard let outline, let id = outline.members["id"].flatMap({ Self.number(line[$0]) }), id > 0
        else {
            throw MeshError(
                .invalidArgument, "a frame must be a JSON object with a positive integer as its 'id'",
                hint: "write one frame on each line")
        }
        let members = outline.members
        if members.count == 2, let range = members["cancel"], line[range].elementsEqual("true".utf8) {
            self = .cancel(id)
        } else if members.count == 2, let frames = members["read"].flatMap({ Self.number(line[$0]) }) {
            self = .read(id, frames: Int(clamping: frames))
        } else {
            do { self = .request(id, try FrameRequest(outline, in: line)) } catch { self = .invalid(id, error) }
        }
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> UInt64? { UInt64(String(decoding: bytes, as: UTF8.self)) }
}

/// An HTTP request that has come in a frame.
struct FrameRequest: Sendable {
    static let bodyBytesMax = 256 << 10
    private static let bytesPerPlace = 16 << 10
    private static let headersMax = 100
    /// They belong to the connection.
    private static let fixedHeaders: Set<HTTPField.Name> = [
        .authorization, .namespace, .origin, .contentLength, .transferEncoding, .upgrade,
    ]

    var method = HTTPRequest.Method.get
    /// The path and the query, percent-encoded.
    var target = ""
    var headers = HTTPFields()
    var body: [UInt8] = []
    /// Whether it counts among the requests that may stay open for long.
    var waits = false

    var places: Int { 1 + self.body.count / Self.bytesPerPlace }

    fileprivate init(_ outline: JSONOutline, in line: [UInt8]) throws(MeshError) {
        var bodies = 0
        for (name, range) in outline.members {
            let value = line[range]
            switch name {
            case "id": break
            case "method":
                self.method = try Self.require(Self.text(value).flatMap { .init($0) }, "an HTTP method", name)
            case "path": self.target = try Self.require(Self.text(value), "a string", name)
            case "waits":
                self.waits = try Self.require(Bool(String(decoding: value, as: UTF8.self)), "true or false", name)
            case "headers": try self.add(Self.require(outline.inner[name], "an object", name), in: line)
            case "body": (self.body, bodies) = (Array(value), bodies + 1)
            case "text":
                (self.body, bodies) = (Array(try Self.require(Self.text(value), "a string", name).utf8), bodies + 1)
            case "base64":
                (self.body, bodies) = (
                    try Self.require(Self.text(value).flatMap(Base64.decode), "base64", name), bodies + 1
                )
            default: throw MeshError(.invalidArgument, "a frame has no member '\(printable(String(name.prefix(64))))'")
            }
        }
        guard outline.members["method"] != nil, bodies <= 1 else {
            throw MeshError(
                .invalidArgument, "a request needs a 'method', and has at most one of 'body', 'text' and 'base64'")
        }
        guard self.target.utf8.first == UInt8(ascii: "/"),
            self.target.utf8.allSatisfy({ 0x21..<0x7F ~= $0 && $0 != UInt8(ascii: "#") })
        else { throw MeshError(.invalidArgument, "a request's 'path' must begin with / and be percent-encoded") }
        guard self.body.count <= Self.bodyBytesMax else {
            throw MeshError(
                .tooLarge, "the body of a frame has more than \(Self.bodyBytesMax) bytes", hint: "send it over HTTP")
        }
        if outline.members["body"] != nil, !self.headers.contains(.contentType) {
            self.headers.append(HTTPField(name: .contentType, value: "application/json"))
        }
    }

    private mutating func add(_ pairs: [JSONOutline.Pair], in line: [UInt8]) throws(MeshError) {
        let bytesMax = HTTPGateway.Limits().headBytesMax
        guard pairs.count <= Self.headersMax, pairs.reduce(0, { $0 + $1.key.count + $1.value.count }) <= bytesMax else {
            throw MeshError(
                .tooLarge, "a request has at most \(Self.headersMax) headers, with \(bytesMax) bytes in all")
        }
        for pair in pairs {
            let key = Self.text(line[pair.key]) ?? ""
            guard let name = HTTPField.Name(key), let value = Self.text(line[pair.value]), HTTPField.isValidValue(value)
            else {
                throw MeshError(
                    .invalidArgument, "the header '\(printable(String(key.prefix(64))))' is not valid in HTTP",
                    hint: "its value must be a string without control characters, or spaces at its ends")
            }
            guard !Self.fixedHeaders.contains(name) else {
                throw MeshError(
                    .invalidArgument, "a frame cannot have the header \(name.rawName)",
                    hint: "the request that opens the connection has the credential and the namespace")
            }
            self.headers.append(HTTPField(name: name, value: value))
        }
    }

    private static func text(_ json: ArraySlice<UInt8>) -> String? {
        guard json.first == UInt8(ascii: "\"") else { return nil }
        guard json.contains(UInt8(ascii: "\\")) else {
            return String(validating: json.dropFirst().dropLast(), as: UTF8.self)
        }
        return try? JSON.decode(String.self, from: json)
    }

    private static func require<Value>(_ value: Value?, _ kind: String, _ name: String) throws(MeshError) -> Value {
        guard let value else { throw MeshError(.invalidArgument, "a frame's '\(name)' must be \(kind)") }
        return value
    }
}
