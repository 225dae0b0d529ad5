internal import FoundationEssentials
public import MeshAPI
public import MeshCore
public import MeshMailboxes

/// The lines of the `exec` protocol, version 1 (`docs/guides/actors.md`).
public enum ExecLine {
    private struct Head: Encodable {
        var v = 1
        var id: String
        var kind: String
        var path: String
        var sender: String
        var timer: String?
        var inReplyTo: String?
        var reference: String?
        var traceparent: String?
        var messageTry: String?
        /// Body as text, where it is no JSON but UTF-8.
        var body: String?
        /// Body that is neither.
        var base64: String?

        enum CodingKeys: String, CodingKey {
            case v, id, kind, path, sender, timer, traceparent, body
            case inReplyTo = "in_reply_to"
            case reference = "ref"
            case messageTry = "try"
            case base64 = "body_base64"
        }

        init(_ envelope: Envelope, to path: ActorPath) {
            let message = envelope.message
            self.id = message.id.description
            self.kind = envelope.kind.word
            self.path = path.description
            // A timer's message is from nobody, and has its name in the place.
            self.sender = envelope.kind == .timer ? "" : message.sender
            self.timer = envelope.kind == .timer ? message.sender : nil
            self.inReplyTo = envelope.inReplyTo?.description
            self.reference = envelope.reference.isEmpty ? nil : envelope.reference
            self.traceparent = envelope.trace.isEmpty ? nil : envelope.trace
        }
    }

    private struct Failure: Decodable {
        var code: String
        var message: String
        // Released handlers may have any value under these names.
        var hint: JSONValue?
        var details: JSONValue?
        var final: JSONValue?

        func turnFailure(retry: RetryPolicy?) -> TurnFailure {
            let isTransactional = retry?.isTransactional == true
            let isRefusal = isTransactional && self.final?.bool == true
            let message = clipped(self.message, toBytes: 4_096)
            var error = MeshError(
                .handlerFailed, isRefusal ? message : "\(clipped(self.code, toBytes: 128)): \(message)",
                hint: isRefusal ? self.hint?.string ?? "" : "", accepted: .yes)
            let details = self.details?.object == nil ? "" : self.details?.json ?? ""
            error.cause = HandlerCause(code: self.code, details: details, isRefusal: isRefusal)
            guard isTransactional else { return .refused(error, as: FailureType(handlerCode: self.code, retry: retry)) }
            return .refused(error, as: isRefusal ? .refusal : .fault)
        }
    }

    /// What a program answered.
    public struct Answer: Hashable, Sendable {
        public var turn: TurnAnswer
        /// JSON that the actor shall remember, `null` for nothing; nil leaves it as it is.
        public var state: [UInt8]?
    }

    /// `{"v":1,"id":…,"kind":…,"path":…,"sender":…,"state":…,"body":…}` and a line break. A body that is JSON stands there as it
    /// was sent, and so does what the actor remembers, if it does.
    public static func request(
        _ envelope: Envelope, as messageTry: MessageTry? = nil, path: ActorPath, state: [UInt8]?
    ) -> [UInt8] {
        var head = Head(envelope, to: path)
        head.messageTry = messageTry?.description
        let callback = envelope.callback
        var body = envelope.message.body
        if case .failed(let error)? = callback?.outcome { body = JSON.encode(AgentError(ofMessage: error)) }
        let isJSONBody = isJSON(body)
        if !isJSONBody {
            head.body = String(validating: body, as: UTF8.self)
            if head.body == nil { head.base64 = Data(body).base64EncodedString() }
        }
        let encoder = JSONEncoder()
        encoder.outputFormatting = .withoutEscapingSlashes
        guard var line = try? Array(encoder.encode(head)) else {
            preconditionFailure("strings and integers are always JSON")
        }
        if let state { append(state, as: "state", to: &line) }
        if let callback { append(callback.call, as: "callback", to: &line) }
        if isJSONBody { append(body, as: "body", to: &line) }
        line.append(UInt8(ascii: "\n"))
        return line
    }

    private static func append(_ json: [UInt8], as member: String, to line: inout [UInt8]) {
        line.removeLast()
        line += Array(",\"\(member)\":".utf8)
        // In JSON a line break stands only between tokens, where a space does as well.
        line += json.map { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") ? UInt8(ascii: " ") : $0 }
        line.append(UInt8(ascii: "}"))
    }

    private static let knownMembers = ["id", "reply", "state", "send", "timers", "error"]

    /// Whether a line of standard output is meant as an answer, valid or not. Anything else is stray output, such as a
    /// debugging `print`, a structured log line, or an echo of the request.
    static func isAnswer(_ line: [UInt8]) -> Bool {
        guard let members = jsonMembers(of: line) else {
            func has(_ text: String) -> Bool { line.firstRange(of: Array(text.utf8)) != nil }
            return has(#""id""#) && has(#""reply""#) && !has(#""v":1"#) || self.isBrokenAnswer(line)
        }
        if members["reply"] != nil { return true }
        // A message id has 32 digits and its quotes.
        guard let id = members["id"], trimmed(line[id]).count == 34 else { return false }
        if members["error"] != nil { return true }
        if members["v"] != nil, members["kind"] != nil { return false }
        return members.count == 1 || members.keys.contains { $0 != "id" && self.meant(by: $0) != nil }
    }

    /// Whether a line that is not JSON is a whole answer all the same, such as one with `NaN` in its state.
    private static func isBrokenAnswer(_ line: [UInt8]) -> Bool {
        guard trimmed(line[...]).last == UInt8(ascii: "}") else { return false }
        let members = LooseJSON.members(of: line)
        return members["id"]?.count == 34 && members["kind"] == nil
            && self.knownMembers.contains { $0 != "id" && members[$0] != nil }
    }

    private static func meant(by member: String) -> String? {
        nearest(to: member, among: self.knownMembers.filter { $0 != "id" })
    }

    /// The start of a line, for an error message.
    static func quoted(_ line: [UInt8]) -> String {
        "'" + printable(String(decoding: line.prefix(80), as: UTF8.self)) + (line.count > 80 ? "…'" : "'")
    }

    /// The bytes of `reply` and `state` in `{"id":…,"reply":…,"state":…,"send":[…],"timers":[…]}`, as the program wrote them, and
    /// what it wants to be sent and to be woken for. `warn` hears of unknown members.
    ///
    /// Only a line that does not name this message is a crash. Any other mistake fails the turn as `invalid_result`.
    public static func answer(
        in line: [UInt8], to id: String, retry: RetryPolicy? = nil, warn: (String) -> Void = { _ in }
    ) throws(TurnFailure) -> Answer {
        func isForThisMessage(_ members: [String: Range<Int>]) -> Bool {
            // A program that has forgotten to encode its answer may write single quotes.
            members["id"].map { trimmed(line[$0]).dropFirst().dropLast().elementsEqual(id.utf8) } == true
        }
        guard let all = jsonMembers(of: line) else {
            if isForThisMessage(LooseJSON.members(of: line)) { throw .answerIsNotJSON }
            throw .crashed("it wrote a line that is not a JSON object: \(self.quoted(line))")
        }
        guard isForThisMessage(all) else {
            throw .crashed("it answered a different message than the one it was given: \(self.quoted(line))")
        }
        for name in all.keys.filter({ !self.knownMembers.contains($0) }).sorted() {
            let guess = self.meant(by: name).map { "; did you mean '\($0)'?" } ?? ""
            warn("ignored the unknown member '\(clipped(name, toBytes: 64))' of an answer\(guess)")
        }
        // A null counts as absent, except that it deletes the state.
        let members = all.filter { line[$0.value].first != UInt8(ascii: "n") }
        switch (members["reply"], members["error"]) {
        case (let reply, nil):
            let state = all["state"].map { Array(trimmed(line[$0])) }
            if let state, state.count > StateChange.valueBytesMax {
                throw .answerIsTooLarge("its state has \(state.count) bytes; the limit is \(StateChange.valueBytesMax)")
            }
            var turn = TurnAnswer(reply.map { Array(trimmed(line[$0])) } ?? Array("null".utf8))
            guard turn.reply.count <= Message.bodyBytesMax else {
                throw .answerIsTooLarge("its reply has \(turn.reply.count) bytes; the limit is \(Message.bodyBytesMax)")
            }
            do throws(JSONFields.Mistake) {
                turn.sendings = try elements(members["send"], of: line, "send", max: sendingsMax) {
                    text, name throws(JSONFields.Mistake) in try TurnAnswer.Sending(text, of: name)
                }
                turn.timers = try elements(members["timers"], of: line, "timers", max: Turn.timersMax) {
                    text, name throws(JSONFields.Mistake) in try TurnAnswer.Timer(text, of: name)
                }
            } catch { throw .invalidAnswer("\(error)") }
            return Answer(turn: turn, state: state)
        case (nil, let failure?):
            guard members["state"] == nil, members["send"] == nil, members["timers"] == nil else {
                throw .invalidAnswer(
                    "it has an error and other fields, but a failed turn cannot change or send anything")
            }
            guard let failure = try? JSON.decode(Failure.self, from: line[failure]) else {
                throw .invalidAnswer("its error is not {\"code\":…,\"message\":…} with two Unicode strings")
            }
            throw failure.turnFailure(retry: retry)
        default: throw .invalidAnswer("it has both a reply and an error")
        }
    }

    /// One less than a turn takes: the last is the reply, if an actor asked.
    private static let sendingsMax = Turn.outboxMax - 1

    private static func elements<Element>(
        _ range: Range<Int>?, of line: [UInt8], _ name: String, max: Int,
        _ read: ([UInt8], String) throws(JSONFields.Mistake) -> Element
    ) throws(JSONFields.Mistake) -> [Element] {
        guard let list = range.map({ Array(line[$0]) }) else { return [] }
        guard let places = jsonElements(of: list), places.count <= max else {
            throw JSONFields.Mistake("\(name) of its answer must be a list of at most \(max) items")
        }
        var elements: [Element] = []
        for (index, place) in places.enumerated() {
            elements.append(try read(Array(list[place]), "\(name)[\(index)] of its answer"))
        }
        return elements
    }
}

extension Envelope.Kind {
    /// As programs read it.
    fileprivate var word: String {
        switch self {
        case .tell, .batch: "tell"
        case .ask: "ask"
        case .reply: "reply"
        case .failure: "failure"
        case .timer: "timer"
        }
    }
}

private func trimmed(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let end = bytes.lastIndex { $0 != 0x20 && $0 != 0x09 && $0 != 0x0D }
    return end.map { bytes[...$0] } ?? []
}
