internal import HTTPTypes
internal import MeshAPI
internal import MeshRuns

/// One JSON-RPC 2.0 message from a client. Neither A2A nor MCP has batches.
struct RPCMessage: Sendable {
    /// Leaves room for the envelope around the deepest input.
    private static let depthMax = AgentLimits.valueDepthMax + 8
    /// The size limit for a body, outside its strings. Only files justify a larger body, and parsed values take far
    /// more memory.
    private static let structureBytesMax = 1 << 20

    /// Nil for a notification.
    let id: JSONValue?
    /// Nil for a response.
    let method: String?
    /// Always an object.
    var params: JSONValue
    /// The result of a response that is no error.
    let result: JSONValue?

    /// An error has the request's id if that can be read.
    init(_ body: [UInt8], allowsNullID: Bool = false) throws(RPCError) {
        let json = try Self.object(in: body)
        func invalid(_ code: RPCError.Code, _ message: String) -> RPCError {
            var error = RPCError(code, message)
            error.request = Self.id(in: json)
            return error
        }
        guard json["jsonrpc"] == "2.0" else { throw invalid(.invalidRequest, #"'jsonrpc' must be "2.0""#) }
        self.id = json["id"]
        self.method = json["method"]?.string
        self.result = json["result"]
        guard self.id.map({ Self.isID($0) || allowsNullID && $0 == .null }) ?? true else {
            throw invalid(.invalidRequest, "'id' must be an integer, or a string of at most 256 bytes")
        }
        guard self.method != nil || self.id != nil && (self.result ?? json["error"]) != nil else {
            throw invalid(.invalidRequest, "'method' must be a string")
        }
        self.params = json.member("params") ?? [:]
        guard self.params.object != nil else { throw invalid(.invalidParams, "'params' must be an object") }
    }

    /// The id for an error. That of a response is the server's own, and must not come back.
    static func id(in json: JSONValue) -> JSONValue {
        guard let id = json["id"], Self.isID(id) || id.double != nil,
            json["method"] != nil || (json["result"] ?? json["error"]) == nil
        else { return .null }
        return id
    }

    static func isID(_ value: JSONValue) -> Bool { value.integer != nil || value.string?.utf8.count ?? .max <= 256 }

    /// The JSON object in a request's body.
    static func object(in body: [UInt8]) throws(RPCError) -> JSONValue {
        try self.checkStructure(of: body)
        guard let json = try? JSON.decode(JSONValue.self, from: body) else {
            throw RPCError(.parse, "the body is not valid JSON in UTF-8")
        }
        guard json.object != nil else {
            throw RPCError(.invalidRequest, "the body must be one JSON object; batches are not supported")
        }
        return json
    }

    /// Checked before decoding, which is recursive.
    private static func checkStructure(of body: [UInt8]) throws(RPCError) {
        var depth = 0
        var size = 0
        var isInString = false
        var isEscaped = false
        for byte in body {
            if !isInString { size += 1 }
            switch byte {
            case _ where isEscaped: isEscaped = false
            case UInt8(ascii: "\""): isInString.toggle()
            case _ where isInString: isEscaped = byte == UInt8(ascii: "\\")
            case UInt8(ascii: "["), UInt8(ascii: "{"): depth += 1
            case UInt8(ascii: "]"), UInt8(ascii: "}"): depth -= 1
            default: break
            }
            guard depth <= self.depthMax else {
                throw RPCError(.invalidRequest, "the body is nested more than \(self.depthMax) levels deep")
            }
            guard size <= self.structureBytesMax else {
                throw RPCError(
                    .invalidRequest, "the body has more than 1 MiB outside its strings; send large data as a file",
                    status: .contentTooLarge)
            }
        }
    }

    static func response(to id: JSONValue, _ result: JSONValue) -> JSONValue {
        ["jsonrpc": "2.0", "id": id, "result": result]
    }

    /// A notification if `id` is nil.
    static func request(_ method: String, _ params: JSONValue, id: JSONValue? = nil) -> JSONValue {
        JSONValue(present: ["jsonrpc": "2.0", "id": id, "method": .string(method), "params": params])
    }
}

extension JSONValue {
    /// An object of the members that are not nil.
    init(present members: [String: JSONValue?]) { self = .object(members.compactMapValues { $0 }) }

    /// Nil for a member that is missing or null.
    func member(_ name: String) -> JSONValue? { self[name].flatMap { $0 == .null ? nil : $0 } }

    /// Nil for a member that is missing or empty; protocol buffers do not tell these apart.
    func optionalString(_ name: String) throws(RPCError) -> String? {
        guard let value = self.member(name) else { return nil }
        guard let text = value.string else { throw RPCError(.invalidParams, "'\(name)' must be a string") }
        return text.isEmpty ? nil : text
    }

    func requiredString(_ name: String) throws(RPCError) -> String {
        guard let text = try self.optionalString(name) else { throw RPCError(.invalidParams, "'\(name)' is missing") }
        return text
    }

    /// Also reads a number in a string, as a query has it.
    func optionalInteger(_ name: String, in range: ClosedRange<Int>) throws(RPCError) -> Int? {
        guard let value = self.member(name) else { return nil }
        guard let number = value.integer ?? value.string.flatMap({ Int($0) }), range.contains(number) else {
            throw RPCError(
                .invalidParams, "'\(name)' must be a whole number from \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    /// Also reads `true` and `false` in a string, as a query has them.
    func optionalBool(_ name: String) throws(RPCError) -> Bool? {
        guard let value = self.member(name) else { return nil }
        guard let flag = value.bool ?? value.string.flatMap({ Bool($0) }) else {
            throw RPCError(.invalidParams, "'\(name)' must be true or false")
        }
        return flag
    }

    func optionalObject(_ name: String) throws(RPCError) -> JSONValue? {
        guard let value = self.member(name) else { return nil }
        guard value.object != nil else { throw RPCError(.invalidParams, "'\(name)' must be an object") }
        return value
    }

    func optionalStrings(_ name: String) throws(RPCError) -> JSONValue? {
        guard let value = self.member(name) else { return nil }
        guard value.array?.allSatisfy({ $0.string != nil }) == true else {
            throw RPCError(.invalidParams, "'\(name)' must be a list of strings")
        }
        return value
    }

    /// Whether this JSON Schema names the type, alone or among others.
    func namesType(_ type: JSONValue) -> Bool {
        self["type"] == type || self["type"]?.array?.contains(type) == true
            || self["anyOf"]?.array?.contains { $0["type"] == type } == true
    }

    /// ProtoJSON has two names for each field, such as `message_id` and `messageId`. The callers' own values keep theirs.
    var withJSONNames: JSONValue {
        if let elements = self.array { return .array(elements.map(\.withJSONNames)) }
        guard let members = self.object else { return self }
        var renamed: [String: JSONValue] = [:]
        for (key, value) in members {
            let name = key.lowerCamelCased
            guard key == name || renamed[name] == nil else { continue }
            renamed[name] = name == "data" || name == "metadata" ? value : value.withJSONNames
        }
        return .object(renamed)
    }
}
