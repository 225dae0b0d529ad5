internal import HTTPTypes
internal import HummingbirdCore
internal import MeshAPI
internal import MeshCore

/// Writes one frame of a response. `docs/reference/connection.md` has the format.
struct ResponseFrame {
    /// A larger body is sent in parts, between which other responses pass.
    static let partBytesMax = 64 << 10

    private var bytes: [UInt8] = []

    init(_ id: UInt64, capacity: Int = 0) {
        self.bytes.reserveCapacity(192 + capacity)
        self.bytes += #"{"id":"#.utf8
        self.bytes += String(id).utf8
    }

    /// A whole response. The body has at most `partBytesMax`.
    static func whole(_ id: UInt64, status: HTTPResponse.Status, headers: HTTPFields, body: [UInt8]) -> [UInt8] {
        var frame = ResponseFrame(id, capacity: body.count)
        frame.add(status: status, headers: headers)
        if headers[.contentType] == "application/json", Self.isOneLineOfJSON(body) {
            frame.bytes += #","body":"#.utf8
            frame.bytes += body
        } else if !body.isEmpty {
            frame.add(part: body[...], isText: true)
        }
        return frame.end()
    }

    static func failure(_ id: UInt64, _ error: any Error) -> [UInt8] {
        let failure = HTTPFailure(unexpected: error)
        return self.whole(id, status: failure.status, headers: failure.response.headers, body: failure.body)
    }

    mutating func add(status: HTTPResponse.Status, headers: HTTPFields) {
        self.bytes += #","status":"#.utf8
        self.bytes += String(status.code).utf8
        self.bytes += #","headers":{"#.utf8
        for (index, field) in headers.enumerated() where field.name != .contentLength {
            guard !headers.prefix(index).contains(where: { $0.name == field.name }) else { continue }
            if self.bytes.last != UInt8(ascii: "{") { self.bytes.append(UInt8(ascii: ",")) }
            self.add(field.name.canonicalName)
            self.bytes.append(UInt8(ascii: ":"))
            self.add(headers[field.name] ?? "")
        }
        self.bytes.append(UInt8(ascii: "}"))
    }

    /// - Parameter isText: whether to send it as text if it is valid UTF-8.
    mutating func add(part: ArraySlice<UInt8>, isText: Bool) {
        if isText, let text = String(validating: part, as: UTF8.self) {
            self.bytes += #","text":"#.utf8
            self.add(text)
        } else {
            // Base64 has no character to escape, so it is copied without the scan of `add(_:)`.
            self.bytes += ",\"base64\":\"".utf8
            self.bytes += Base64.encode(Array(part)).utf8
            self.bytes.append(UInt8(ascii: "\""))
        }
    }

    /// A part of a stream of events.
    static func part(_ id: UInt64, _ piece: EventPiece) -> [UInt8] {
        var frame = ResponseFrame(id, capacity: piece.escaped.count)
        frame.bytes += ",\"text\":\"".utf8
        frame.bytes += piece.escaped
        frame.bytes += #"","more":true}"#.utf8
        return frame.bytes
    }

    /// - Parameter flag: `more` or `broken`.
    consuming func end(_ flag: String? = nil) -> [UInt8] {
        if let flag { self.bytes += #","\#(flag)":true"#.utf8 }
        self.bytes.append(UInt8(ascii: "}"))
        return self.bytes
    }

    private mutating func add(_ text: String) {
        let quote = UInt8(ascii: "\"")
        guard text.utf8.allSatisfy({ $0 >= 0x20 && $0 != quote && $0 != UInt8(ascii: "\\") }) else {
            self.bytes += JSON.encode(text)
            return
        }
        self.bytes.append(quote)
        self.bytes += text.utf8
        self.bytes.append(quote)
    }

    /// Anything else would damage the other frames of its message, or lose the white space at its ends.
    private static func isOneLineOfJSON(_ body: [UInt8]) -> Bool {
        guard let first = body.first, let last = body.last, first > 0x20, last > 0x20 else { return false }
        return !body.contains { $0 == 0x0A || $0 == 0x0D } && isJSON(body)
            && String(validating: body, as: UTF8.self) != nil
    }
}
