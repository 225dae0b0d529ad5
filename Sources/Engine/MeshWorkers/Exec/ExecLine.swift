internal import FoundationEssentials
public import MeshAPI
public import MeshCore
public import MeshMailboxes

/// The lines of the `exec` protocol, version 1 (`docs/guides/actors.md`).
public enum ExecLine {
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
            // Newer code has migrated the state, so the message waits for that code.
            if isTransactional, !isRefusal, self.code == "newer_state" {
                let hint = clipped(self.hint?.string ?? "", toBytes: 4_096)
                return .refused(MeshError(.unavailable, message, hint: hint), as: .postponed)
            }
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
        let message = envelope.message
        var line: [UInt8] = []
        line.reserveCapacity(256 + message.body.count + (state?.count ?? 0))
        line += #"{"v":1"#.utf8
        append(text: message.id.description, as: "id", to: &line)
        append(text: envelope.kind.word, as: "kind", to: &line)
        append(text: path.description, as: "path", to: &line)
        // A timer's message is from nobody, and has its name in the place.
        append(text: envelope.kind == .timer ? "" : message.sender, as: "sender", to: &line)
        if envelope.kind == .timer { append(text: message.sender, as: "timer", to: &line) }
        if envelope.caller != nil { append(callerOf: envelope, to: &line) }
        if let id = envelope.inReplyTo { append(text: id.description, as: "in_reply_to", to: &line) }
        if !envelope.reference.isEmpty { append(text: envelope.reference, as: "ref", to: &line) }
        if !envelope.trace.isEmpty { append(text: envelope.trace, as: "traceparent", to: &line) }
        if let messageTry { append(text: messageTry.description, as: "try", to: &line) }
        if let state { append(state, as: "state", to: &line) }
        var body = message.body
        if let callback = envelope.callback {
            append(callback.call, as: "callback", to: &line)
            if case .failed(let error) = callback.outcome { body = JSON.encode(AgentError(ofMessage: error)) }
        }
        if isJSON(body) {
            append(body, as: "body", to: &line)
        } else if let text = String(validating: body, as: UTF8.self) {
            append(text: text, as: "body", to: &line)
        } else {
            append(text: Data(body).base64EncodedString(), as: "body_base64", to: &line)
        }
        line += "}\n".utf8
        return line
    }

    private static func append(callerOf envelope: Envelope, to line: inout [UInt8]) {
        append(name: "caller", to: &line)
        let start = line.count
        for case (let name, let text?) in envelope.callerTexts { append(text: text, as: name, to: &line) }
        if let claims = envelope.caller?.user?.claims, !claims.isEmpty {
            append(Array(claims.utf8), as: "claims", to: &line)
        }
        // A caller has at least one member, which begins with a comma.
        line[start] = UInt8(ascii: "{")
        line.append(UInt8(ascii: "}"))
    }

    private static func append(_ json: [UInt8], as member: String, to line: inout [UInt8]) {
        append(name: member, to: &line)
        line += self.onOneLine(json)
    }

    private static func append(text: String, as member: String, to line: inout [UInt8]) {
        append(name: member, to: &line)
        guard text.utf8.allSatisfy({ $0 >= 0x20 && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\") }) else {
            line += JSON.encode(text)
            return
        }
        line.append(UInt8(ascii: "\""))
        line += text.utf8
        line.append(UInt8(ascii: "\""))
    }

    private static func append(name: String, to line: inout [UInt8]) {
        line += ",\"".utf8
        line += name.utf8
        line += "\":".utf8
    }

    /// In JSON a line break stands only between tokens, where a space does as well.
    static func onOneLine(_ json: [UInt8]) -> [UInt8] {
        func isBreak(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r") }
        return json.contains(where: isBreak) ? json.map { isBreak($0) ? UInt8(ascii: " ") : $0 } : json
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
    /// what it wants to be sent and to be woken for.
    ///
    /// Only a line that does not name this message is a crash. Any other mistake fails the turn as `invalid_result`.
    public static func answer(in line: [UInt8], to id: String, retry: RetryPolicy? = nil) throws(TurnFailure) -> Answer
    {
        guard let all = jsonMembers(of: line) else {
            if self.names(id, line, LooseJSON.members(of: line)) { throw .answerIsNotJSON }
            throw .crashed("it wrote a line that is not a JSON object: \(self.quoted(line))")
        }
        if let name = all.keys.filter({ !self.knownMembers.contains($0) }).min(), self.names(id, line, all) {
            let guess = self.meant(by: name).map { "; did you mean '\($0)'?" } ?? ""
            throw .invalidAnswer("it has an unknown member '\(printable(clipped(name, toBytes: 64)))'\(guess)")
        }
        return try self.answer(in: line, members: all, to: id, retry: retry)
    }

    /// A program that has forgotten to encode its answer may write single quotes.
    private static func names(_ id: String, _ line: [UInt8], _ members: [String: Range<Int>]) -> Bool {
        members["id"].map { trimmed(line[$0]).dropFirst().dropLast().elementsEqual(id.utf8) } == true
    }

    /// Reads an answer whose members have been found in valid JSON.
    static func answer(
        in line: [UInt8], members all: [String: Range<Int>], to id: String, retry: RetryPolicy?
    ) throws(TurnFailure) -> Answer {
        guard self.names(id, line, all) else {
            throw .crashed("it answered a different message than the one it was given: \(self.quoted(line))")
        }
        // A null counts as absent, except that it deletes the state.
        func member(_ name: String) -> Range<Int>? {
            all[name].flatMap { line[$0].first == UInt8(ascii: "n") ? nil : $0 }
        }
        switch (member("reply"), member("error")) {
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
                turn.sendings = try elements(member("send"), of: line, "send", max: sendingsMax) {
                    text, name throws(JSONFields.Mistake) in try TurnAnswer.Sending(text, of: name)
                }
                turn.timers = try elements(member("timers"), of: line, "timers", max: Turn.timersMax) {
                    text, name throws(JSONFields.Mistake) in try TurnAnswer.Timer(text, of: name)
                }
            } catch { throw .invalidAnswer("\(error)") }
            return Answer(turn: turn, state: state)
        case (nil, let failure?):
            guard member("state") == nil, member("send") == nil, member("timers") == nil, member("rows") == nil
            else {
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
