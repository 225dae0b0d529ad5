public import MeshCore
package import MeshMailboxes

// What a turn shall send and which timers it sets, as JSON (docs/guides/actors.md, docs/reference/http.md).

extension TurnAnswer.Sending {
    private static let referenceBytesMax = 64

    /// `{"to":PATH,"body":ANY,…}`.
    public init(_ text: [UInt8], of name: String) throws(JSONFields.Mistake) {
        var fields = try JSONFields(text, of: name)
        fields.dropNulls()
        self.init(to: try fields.path("to", of: name), fields.value("body") ?? Array("null".utf8))
        self.asks = try fields.flag("ask")
        self.reference = try fields.string("ref", bytesMax: Self.referenceBytesMax) ?? ""
        if let priority = try fields.string("priority", bytesMax: 16) {
            guard let priority = Envelope.Priority(name: priority) else {
                throw JSONFields.Mistake("priority of \(name) must be high, normal or low")
            }
            self.priority = priority
        }
        self.start = try fields.when()
        self.life = try fields.number("expires_ms", in: 1...TurnAnswer.waits.upperBound)
        self.callbacks = try fields.callbacks(of: name)
        guard self.callbacks == nil || !self.asks && self.reference.isEmpty else {
            throw JSONFields.Mistake("\(name) has a callback, so it cannot have ask or ref")
        }
        try fields.end()
    }
}

extension TurnAnswer.Timer {
    /// `{"name":NAME,"after_ms":1000,"body":ANY}`, with `at_ms`, `every_ms`, `cron` or `cancel` in the place of `after_ms`.
    public init(_ text: [UInt8], of name: String) throws(JSONFields.Mistake) {
        var fields = try JSONFields(text, of: name)
        fields.dropNulls()
        guard let timer = try fields.string("name", bytesMax: TimerID.nameBytesMax), !timer.isEmpty else {
            throw JSONFields.Mistake("\(name) has no name")
        }
        let body = fields.value("body") ?? Array("null".utf8)
        if try fields.flag("cancel") {
            self.init(timer, .never)
        } else {
            guard let rhythm = try fields.rhythm(of: name) else {
                throw JSONFields.Mistake("\(name) needs one of after_ms, at_ms, every_ms, cron and cancel")
            }
            self.init(timer, rhythm, body)
            self.replaces = try fields.flag("replace", default: true)
            if let zone = try fields.string("timezone", bytesMax: 64) {
                guard case .cron = rhythm else { throw JSONFields.Mistake("\(name) has a 'timezone', but no cron") }
                self.zone = zone == "UTC" ? nil : zone
            }
        }
        try fields.end()
    }
}

extension JSONFields {
    package mutating func path(_ key: String, of name: String) throws(Mistake) -> ActorPath {
        guard let text = try self.string(key, bytesMax: 2 * ActorPath.bytesMax) else {
            throw Mistake("\(name) has no '\(key)'")
        }
        do { return try ActorPath(text) } catch { throw Mistake("\(key) of \(name): \(error)") }
    }

    /// `on_reply` and `on_error`. Nil if it has neither.
    package mutating func callbacks(of name: String) throws(Mistake) -> Callbacks? {
        let (onReply, onError) = (self.value("on_reply"), self.value("on_error"))
        guard max(onReply?.count ?? 0, onError?.count ?? 0) <= Callbacks.bytesMax else {
            throw Mistake("a callback of \(name) has more than \(Callbacks.bytesMax) bytes")
        }
        return onReply == nil && onError == nil ? nil : Callbacks(onReply: onReply, onError: onError)
    }

    /// Nil if it says nothing; if it says several things the others are left, and with them a mistake.
    fileprivate mutating func when() throws(Mistake) -> TurnAnswer.When? {
        if let wait = try self.number("after_ms", in: TurnAnswer.waits) { return .after(wait) }
        return try self.number("at_ms", in: 0...UInt64(Int64.max)).map { .at($0) }
    }

    package mutating func rhythm(of name: String) throws(Mistake) -> TurnAnswer.Timer.Rhythm? {
        if let when = try self.when() { return .once(when) }
        if let interval = try self.number("every_ms", in: Schedule.intervals) { return .every(milliseconds: interval) }
        guard let text = try self.string("cron", bytesMax: TimerChange.scheduleBytesMax) else { return nil }
        do { return .cron(try Cron(parsing: text)) } catch { throw Mistake("cron of \(name): \(error)") }
    }
}
