internal import FoundationEssentials
internal import HTTPTypes
internal import HummingbirdCore
internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshMembership

/// The node's events and log lines.
struct EventRoutes: RouteGroup {
    let control: any NodeControl

    var servesWhileJoining: Bool { true }

    func register(in routes: inout Routes) {
        routes.add(.get, "/v1/events", label: "events", access: .observe, query: ["type", "after", "limit"]) {
            try self.events($0)
        }
        routes.add(.post, "/v1/events", label: "raise", options: [.body, .uninterrupted]) { try await self.raise($0) }
        routes.add(
            .get, "/v1/logs", label: "logs", query: ["node", "after", "age_ms", "level", "lines", "actor", "run"]
        ) {
            try await self.logs($0)
        }
    }

    private func raise(_ request: RoutedRequest) async throws -> Response {
        let event: EventBody
        do { event = try JSONDecoder().decode(EventBody.self, from: Data(request.body)) } catch {
            throw MeshError(
                .invalidArgument, "the body is not an event",
                hint: #"write {"name":"deploy","payload":"v2"}, or payload_base64 for bytes"#)
        }
        try await self.control.raise(event: try event.checkedName(), payload: try event.checkedPayload())
        return .json(["name": event.name], status: .accepted)
    }

    /// A stream, or for who accepts JSON and no stream, a list of what there is.
    private func events(_ request: RoutedRequest) throws -> Response {
        // Log lines and the payloads of user events may hold anything.
        let visible: Set<EventKind> =
            request.caller.role == .admin ? Set(EventKind.allCases) : [.membership, .definitions]
        let kinds = try request.query["type"].map { try EventKind.parse($0) } ?? visible
        guard kinds.isSubset(of: visible) else {
            throw AccessError(.forbidden, "only an admin may read logs and user events", hint: "use type=membership")
        }
        let after = try request.after()
        let journal = self.control.journal
        if request.headers[.accept]?.lowercased().hasPrefix("application/json") ?? false {
            let limit = try request.limit("limit", default: 100)
            let page =
                after.map { journal.read(after: $0, kinds: kinds, limit: limit) }
                ?? journal.read(last: limit, kinds: kinds)
            return .json(EventList(page))
        }
        // Asked for now and not when the body is written: what happens in between is not lost.
        let start = after ?? journal.end
        return .eventStream { stream in
            // An id without data dispatches no event, and gives the reader a position to resume from.
            if after == nil { try await stream.write("id: \(start)\n\n") }
            try await journal.follow(after: start, kinds: kinds, into: &stream)
        }
    }

    private func logs(_ request: RoutedRequest) async throws -> Response {
        var query = LogQuery(
            after: try request.after(), lines: try request.limit("lines", default: LogQuery.linesDefault))
        if let text = request.query["level"] {
            guard let level = Logger.Level(rawValue: String(text)) else {
                throw MeshError(
                    .invalidArgument, "'\(text.prefix(64))' is not a log level",
                    hint: "levels are \(Logger.Level.allCases.map(\.rawValue).joined(separator: ", "))")
            }
            query.level = level
        }
        if let text = request.query["age_ms"] {
            guard let milliseconds = Int64(text), milliseconds >= 0 else {
                throw MeshError(.invalidArgument, "age_ms must be a whole number of milliseconds, 0 or more")
            }
            query.age = .milliseconds(min(milliseconds, 1 << 53))
        }
        let actor = try request.query["actor"].map { try ActorPath($0.hasSuffix("/") ? $0.dropLast() : $0).description }
        let run = request.query["run"].map(String.init)
        guard run?.count ?? 8 >= 8 else {
            throw MeshError(.invalidArgument, "run must be the id of a run, or its first 8 or more characters")
        }
        let lines = query.lines
        // Members of any version can be asked, because the filter is applied here.
        if actor != nil || run != nil, query.after == nil { query.lines = LogQuery.linesMax }
        var view = try await self.control.logs(of: request.query["node"].map(String.init), query)
        if let run {
            view.page.events = view.page.events.filter { event in
                guard let log = event.log else { return false }
                // An SDK that does not mark its lines names the run in their text.
                return log.fields.first { $0.key == "run" }?.value.hasPrefix(run) ?? log.message.contains(run)
            }.suffix(actor == nil ? lines : .max)
        }
        if let actor {
            view.page.events = view.page.events.filter { event in
                event.log?.fields.contains { $0.key == "path" && ($0.value + "/").hasPrefix(actor + "/") } == true
            }.suffix(lines)
        }
        return .json(LogList(view))
    }
}

extension EventJournal {
    /// Writes the events after `start` until the journal is closed. Nothing is queued for a slow reader: it finds the
    /// unread events in the journal, or a gap.
    fileprivate func follow(after start: EventID, kinds: Set<EventKind>, into stream: inout EventStream) async throws {
        let news = self.news()
        defer { news.continuation.finish() }
        var updates = news.stream.makeAsyncIterator()
        var position = start
        repeat {
            while true {
                let page = self.read(after: position, kinds: kinds)
                position = page.end
                guard page.gap != nil || !page.events.isEmpty else { break }
                try await stream.write(page.serverSentEvents)
            }
        } while await updates.next(isolation: #isolation) != nil
    }
}

extension RoutedRequest {
    /// The last event that the reader knows. A browser that reconnects sends the header with the URL it began with, so
    /// the header is the newer one.
    fileprivate func after() throws(MeshError) -> EventID? {
        if let text = self.headers[.lastEventID], !text.isEmpty {
            return try EventID.parse(text, from: "Last-Event-ID")
        }
        guard let text = self.query["after"] else { return nil }
        return try EventID.parse(text, from: "after")
    }

    /// How much of a list is wanted.
    fileprivate func limit(_ name: String, default standard: Int) throws(MeshError) -> Int {
        guard let text = self.query[name] else { return standard }
        guard let number = Int(text), 0...LogQuery.linesMax ~= number else {
            throw MeshError(.invalidArgument, "\(name) must be a whole number from 0 to \(LogQuery.linesMax)")
        }
        return number
    }
}

/// The body of `POST /v1/events`.
private struct EventBody: Decodable {
    static let nameBytesMax = 64

    var name: String
    var payload: String?
    // The name in the JSON.
    // swift-format-ignore: AlwaysUseLowerCamelCase
    var payload_base64: String?

    func checkedName() throws(MeshError) -> String {
        guard 1...Self.nameBytesMax ~= self.name.utf8.count, self.name.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F })
        else {
            throw MeshError(.invalidArgument, "an event name must have 1 to \(Self.nameBytesMax) printable bytes")
        }
        return self.name
    }

    func checkedPayload() throws(MeshError) -> [UInt8] {
        var bytes = Array((self.payload ?? "").utf8)
        if let encoded = self.payload_base64 {
            guard self.payload == nil, let data = Data(base64Encoded: encoded) else {
                throw MeshError(
                    .invalidArgument, "payload_base64 is not base64, or is given together with payload",
                    hint: "send only one of them"
                )
            }
            bytes = Array(data)
        }
        guard bytes.count <= UserEvent.payloadBytesMax else {
            throw MeshError(
                .tooLarge, "the payload has \(bytes.count) bytes; the limit is \(UserEvent.payloadBytesMax)",
                hint: "send the data to an actor and only its path in the event")
        }
        return bytes
    }
}
