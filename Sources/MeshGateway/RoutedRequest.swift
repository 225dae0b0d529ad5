internal import HTTPTypes
internal import MeshAPI
internal import MeshCore

extension HTTPField.Name {
    static let messageID = Self("Meshnode-Message-Id") ?? .eTag
    static let deadline = Self("Meshnode-Deadline-Ms") ?? .eTag
    static let patience = Self("Meshnode-Patience-Ms") ?? .eTag
    static let delivery = Self("Meshnode-Delivery") ?? .eTag
    static let sender = Self("Meshnode-Sender") ?? .eTag
    static let delay = Self("Meshnode-Delay-Ms") ?? .eTag
    static let priority = Self("Meshnode-Priority") ?? .eTag
    static let batch = Self("Meshnode-Batch") ?? .eTag
    static let idempotencyKey = Self("Idempotency-Key") ?? .eTag
    static let lastEventID = Self("Last-Event-ID") ?? .eTag
}

/// A request whose route is known and whose body, if the route takes one, has been read.
struct RoutedRequest: Sendable {
    static let headerValueBytesMax = 128
    static let deadlineMax: Int64 = 3_600_000
    /// A year: of a message that nobody waits for.
    static let waitMax: Int64 = 366 * 86_400_000

    var route: Route
    var headers: HTTPFields
    var query: [String: Substring]
    var body: [UInt8] = []

    /// Unknown parameters are refused: a filter that is spelled wrong must not answer with everything.
    init(route: Route, headers: HTTPFields, query: String?) throws(MeshError) {
        self.route = route
        self.headers = headers
        self.query = [:]
        for pair in (query ?? "").split(separator: "&") {
            let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard let name = percentDecoded(parts[0]), route.parameters.contains(name) else {
                let known =
                    route.parameters.isEmpty ? "it takes none" : "it takes \(route.parameters.joined(separator: ", "))"
                throw MeshError(.invalidArgument, "unknown query parameter '\(parts[0].prefix(64))'", hint: known)
            }
            guard let value = percentDecoded(parts.count > 1 ? parts[1] : "") else {
                throw MeshError(.invalidArgument, "the query parameter '\(name)' is not percent-encoded UTF-8")
            }
            self.query[name] = value[...]
        }
    }

    func prefix() throws(MeshError) -> String {
        let prefix = self.query["prefix"] ?? ""
        guard prefix.utf8.count <= ActorPath.bytesMax else {
            throw MeshError(.invalidArgument, "a prefix has at most \(ActorPath.bytesMax) bytes")
        }
        return String(prefix)
    }

    func isForced() throws(MeshError) -> Bool {
        switch self.query["force"] {
        case nil, "false": return false
        case "true": return true
        case .some: throw MeshError(.invalidArgument, "force is true or false")
        }
    }

    /// How long what was asked for may take.
    func patience() throws(MeshError) -> Duration? {
        guard let text = self.query["timeout_ms"] else { return nil }
        guard let milliseconds = Int64(text), 1...Self.deadlineMax ~= milliseconds else {
            throw MeshError(.invalidArgument, "timeout_ms is a whole number from 1 to \(Self.deadlineMax)")
        }
        return .milliseconds(milliseconds)
    }

    /// What shall be otherwise; the mesh itself says what it can be.
    func settings() throws(MeshError) -> SettingsWish {
        func number(_ name: String) throws(MeshError) -> Int64? {
            guard let text = self.query[name] else { return nil }
            guard let number = Int64(text), 1...(1 << 40) ~= number else {
                throw MeshError(.invalidArgument, "\(name) is a whole number above 0")
            }
            return number
        }
        let (replicas, replaceAfter) = (try number("replicas"), try number("replace_after_ms"))
        guard replicas != nil || replaceAfter != nil else {
            throw MeshError(
                .invalidArgument, "nothing is to be set", hint: "add ?replicas=3 or ?replace_after_ms=300000")
        }
        return SettingsWish(
            replicas: replicas.map { Int(clamping: $0) }, replaceAfter: replaceAfter.map { .milliseconds($0) })
    }

    /// The last event that the reader knows. A browser that reconnects sends the header with the URL it began with, so
    /// the header is the newer one.
    func after() throws(MeshError) -> EventID? {
        if let text = self.headers[.lastEventID], !text.isEmpty {
            return try EventID.parse(text, from: "Last-Event-ID")
        }
        guard let text = self.query["after"] else { return nil }
        return try EventID.parse(text, from: "after")
    }

    /// How much of a list is wanted.
    func limit(_ name: String, default standard: Int) throws(MeshError) -> Int {
        guard let text = self.query[name] else { return standard }
        guard let number = Int(text), 0...LogQuery.linesMax ~= number else {
            throw MeshError(.invalidArgument, "\(name) is a whole number from 0 to \(LogQuery.linesMax)")
        }
        return number
    }

    /// The message that this request is, from its headers and body.
    func message(to path: ActorPath) throws(MeshError) -> OutgoingMessage {
        if let type = self.headers[.contentType], type.hasPrefix("application/json"), !isJSON(self.body) {
            throw MeshError(
                .invalidArgument, "the body is not JSON, though its Content-Type says so",
                hint: "mend the body, or send it as application/octet-stream")
        }
        var message = OutgoingMessage(path: path, body: self.body)
        message.sender = try self.text(.sender) ?? ""
        message.idempotencyKey = try self.text(.idempotencyKey)
        let isCall = if case .call = self.route { true } else { false }
        message.timeout = try self.duration(.deadline, max: isCall ? Self.deadlineMax : Self.waitMax)
        message.patience = try self.duration(.patience, max: Self.deadlineMax)
        message.delay = try self.duration(.delay, max: Self.waitMax)
        if let priority = self.headers[.priority] {
            guard let priority = Envelope.Priority(name: priority) else {
                throw MeshError(.invalidArgument, "Meshnode-Priority is high, normal or low")
            }
            message.priority = priority
        }
        if let delivery = self.headers[.delivery] {
            guard let delivery = Delivery(rawValue: delivery) else {
                throw MeshError(.invalidArgument, "Meshnode-Delivery is durable or ephemeral")
            }
            message.delivery = delivery
        }
        if let batch = self.headers[.batch] {
            guard batch == "lines" else {
                throw MeshError(.invalidArgument, "Meshnode-Batch is lines: each line of the body is a message")
            }
            message.body = try MessageBatch.body(of: self.lines())
            message.isBatch = true
        }
        return message
    }

    /// Those that are not empty, without what ends them.
    private func lines() throws(MeshError) -> [ArraySlice<UInt8>] {
        let isJSONLines = self.headers[.contentType]?.hasPrefix("application/x-ndjson") ?? false
        var lines: [ArraySlice<UInt8>] = []
        for (number, line) in self.body.split(separator: 0x0A, omittingEmptySubsequences: false).enumerated() {
            let line = line.last == 0x0D ? line.dropLast() : line
            guard !line.isEmpty else { continue }
            if isJSONLines, !isJSON(Array(line)) {
                throw MeshError(
                    .invalidArgument, "line \(number + 1) is not JSON, though the Content-Type says so",
                    hint: "mend the line, or send them as text/plain")
            }
            lines.append(line)
            // More are refused by their number, and need not be read.
            if lines.count > MessageBatch.countMax { break }
        }
        return lines
    }

    /// A header that holds milliseconds from now.
    private func duration(_ name: HTTPField.Name, max: Int64) throws(MeshError) -> Duration? {
        guard let text = self.headers[name] else { return nil }
        guard let milliseconds = Int64(text), 1...max ~= milliseconds else {
            throw MeshError(.invalidArgument, "\(name.rawName) is a whole number from 1 to \(max)")
        }
        return .milliseconds(milliseconds)
    }

    /// A header that holds one short printable text.
    private func text(_ name: HTTPField.Name) throws(MeshError) -> String? {
        guard let text = self.headers[name] else { return nil }
        guard 1...Self.headerValueBytesMax ~= text.utf8.count, text.utf8.allSatisfy({ 0x20..<0x7F ~= $0 }) else {
            throw MeshError(
                .invalidArgument, "\(name.rawName) has 1 to \(Self.headerValueBytesMax) printable ASCII characters")
        }
        return text
    }
}
