/// Parses a stream of server-sent events (WHATWG HTML, 9.2.6). An event that the stream does not finish is dropped.
package struct EventParser: Sendable {
    package struct Event: Hashable, Sendable {
        /// `message` unless the event names its type.
        package var kind: String
        /// The stream's latest id, or an empty text.
        package var id: String
        package var data: [UInt8]

        package init(kind: String, id: String, data: [UInt8]) { (self.kind, self.id, self.data) = (kind, id, data) }
    }

    /// One line. A comment has an empty name.
    package struct Field {
        package let name: String
        package let value: ArraySlice<UInt8>

        package init(_ line: ArraySlice<UInt8>) {
            let name = line.prefix { $0 != UInt8(ascii: ":") }
            let value = line[name.endIndex...].dropFirst()
            self.name = String(decoding: name, as: UTF8.self)
            self.value = value.first == UInt8(ascii: " ") ? value.dropFirst() : value
        }
    }

    private let bytesMax: Int
    private var lines = LineSplitter()
    private var kind = ""
    private var id: String
    /// Each line of data, followed by LF.
    private var data: [UInt8] = []

    /// Where to resume: the latest id of a finished block, even if it had no data.
    package private(set) var position: String
    /// The pause that the server asks for before the stream is resumed.
    package private(set) var retry: Duration?

    /// `bytesMax` limits an event's data together with its current line. `position` is where the stream resumes.
    package init(bytesMax: Int, position: String = "") {
        (self.bytesMax, self.id, self.position) = (bytesMax, position, position)
    }

    /// Returns the events that these bytes finish.
    package mutating func feed(_ bytes: some Sequence<UInt8>) throws(LineSplitter.TooLarge) -> [Event] {
        var (rest, events) = (Array(bytes)[...], [Event]())
        while let line = try self.lines.next(in: &rest, bytesMax: self.bytesMax - self.data.count) {
            if !line.isEmpty {
                self.add(Field(line))
            } else if let event = self.endEvent() {
                events.append(event)
            }
        }
        return events
    }

    private mutating func add(_ field: Field) {
        switch field.name {
        case "event": self.kind = String(decoding: field.value, as: UTF8.self)
        case "id" where !field.value.contains(0): self.id = String(decoding: field.value, as: UTF8.self)
        case "retry":
            self.retry = UInt32(String(decoding: field.value, as: UTF8.self)).map { .milliseconds($0) } ?? self.retry
        case "data":
            self.data += field.value
            self.data.append(0x0A)
        default: break
        }
    }

    private mutating func endEvent() -> Event? {
        defer { (self.kind, self.data) = ("", []) }
        self.position = self.id
        guard self.data.popLast() != nil else { return nil }
        // The stream is UTF-8, in which invalid bytes are replaced.
        let data = Array(String(decoding: self.data, as: UTF8.self).utf8)
        return Event(kind: self.kind.isEmpty ? "message" : self.kind, id: self.id, data: data)
    }
}
