import MeshAPI
import MeshCore
import MeshMailboxes
import MeshWorkers
import Testing

extension TurnFailure {
    /// The message, if the node has refused an answer.
    var invalidResult: String? {
        if case .refused(let error, as: .invalidResult?) = self { error.message } else { nil }
    }
}

@Suite("Lines of the exec protocol")
struct ExecLineTests {
    let id = MessageID(high: 1, low: 2)

    private func request(_ body: [UInt8], state: [UInt8]? = nil) throws -> String {
        let message = Message(id: self.id, sender: "a \"b\"", body: body)
        return try self.request(Envelope(message), state: state)
    }

    private func request(_ envelope: Envelope, state: [UInt8]? = nil) throws -> String {
        let line = ExecLine.request(envelope, path: try ActorPath("/x/y"), state: state)
        #expect(line.last == UInt8(ascii: "\n"))
        #expect(line.dropLast().allSatisfy { $0 != UInt8(ascii: "\n") })
        #expect(isJSON(line))
        return String(decoding: line, as: UTF8.self)
    }

    @Test("a JSON body stands in the line as it was sent, on one line")
    func jsonBody() throws {
        let line = try self.request(Array("{\n \"n\": 1.10e2\n}".utf8))
        #expect(line.contains("\"body\":{  \"n\": 1.10e2 }"))
        #expect(line.contains("\"v\":1"))
        #expect(line.contains("\"path\":\"/x/y\""))
        #expect(line.contains("\"sender\":\"a \\\"b\\\"\""))
    }

    @Test("a line has a traceparent only if the message has one")
    func trace() throws {
        let message = Message(id: self.id, body: [])
        #expect(try self.request(Envelope(message, trace: "00-ab-cd-01")).contains("\"traceparent\":\"00-ab-cd-01\""))
        #expect(try !self.request(Envelope(message)).contains("traceparent"))
    }

    @Test("a body that is text becomes a JSON string, any other becomes base64")
    func otherBodies() throws {
        #expect(try self.request(Array("plain".utf8)).contains("\"body\":\"plain\""))
        #expect(try self.request([0xff, 0xfe]).contains("\"body_base64\":\"//4=\""))
        #expect(try self.request([]).contains("\"body\":\"\""))
    }

    @Test("a reply is taken out as the program wrote it")
    func reply() throws {
        let line = Array("{\"id\":\"\(self.id)\", \"reply\": {\"big\": 12345678901234567890123} }".utf8)
        let answer = try ExecLine.answer(in: line, to: self.id.description)
        #expect(answer.state == nil)
        #expect(String(decoding: answer.turn.reply, as: UTF8.self) == "{\"big\": 12345678901234567890123}")
        #expect(answer.turn.sendings.isEmpty && answer.turn.timers.isEmpty)
    }

    @Test("a line says what the message is: whose answer, or which timer")
    func kinds() throws {
        #expect(try self.request([]).contains("\"kind\":\"tell\""))
        let message = Message(id: self.id, sender: "/a/b", body: Array("1".utf8))
        let reply = Envelope(message, kind: .reply, inReplyTo: MessageID(high: 3, low: 4), reference: "q \"1\"")
        let line = try self.request(reply)
        #expect(line.contains("\"kind\":\"reply\"") && line.contains("\"ref\":\"q \\\"1\\\"\""))
        #expect(line.contains("\"in_reply_to\":\"00000000000000030000000000000004\""))
        let timer = try self.request(Envelope(Message(id: self.id, sender: "tick", body: []), kind: .timer))
        #expect(timer.contains("\"timer\":\"tick\"") && timer.contains("\"sender\":\"\""))
    }

    private func answer(_ members: String) throws(TurnFailure) -> TurnAnswer {
        try ExecLine.answer(in: Array("{\"id\":\"\(self.id)\",\"reply\":1,\(members)}".utf8), to: self.id.description)
            .turn
    }

    @Test("what a program sends and which timers it sets are taken out of its answer")
    func effects() throws {
        let answer = try self.answer(
            #""send":[{"to":"/a/b","body":{"n": 1.0},"ask":true,"ref":"q","expires_ms":5,"priority":"high"},"#
                + #"{"to":"/c","after_ms":10}, {"to":"/c","at_ms":99}],"#
                + #""timers":[{"name":"t","after_ms":7,"body":[1]},{"name":"u","every_ms":1000},"#
                + #"{"name":"v","cron":"@daily"},{"name":"w","cancel":true}]"#)
        var first = TurnAnswer.Sending(to: try ActorPath("/a/b"), Array("{\"n\": 1.0}".utf8))
        (first.asks, first.reference, first.life, first.priority) = (true, "q", 5, .high)
        var second = TurnAnswer.Sending(to: try ActorPath("/c"), Array("null".utf8))
        second.start = .after(10)
        var third = second
        third.start = .at(99)
        #expect(answer.sendings == [first, second, third])
        #expect(
            answer.timers == [
                TurnAnswer.Timer("t", .once(.after(7)), Array("[1]".utf8)),
                TurnAnswer.Timer("u", .every(milliseconds: 1000), Array("null".utf8)),
                TurnAnswer.Timer("v", .cron(try Cron(parsing: "@daily")), Array("null".utf8)),
                TurnAnswer.Timer("w", .never),
            ])
    }

    @Test(
        "a mistake in what a program sends or sets is named, with its place",
        arguments: [
            (#""send":{}"#, "send of its answer must be a list"),
            (#""send":[1]"#, "send[0] of its answer is not an object"),
            (#""send":[{"to":"/a"},{"body":1}]"#, "send[1] of its answer has no 'to'"),
            (#""send":[{"to":"a//b"}]"#, "a segment is empty"),
            (#""send":[{"to":"/a","delay":1}]"#, "unknown member 'delay'"),
            (#""send":[{"to":"/a","after_ms":1,"at_ms":1}]"#, "unknown member 'at_ms'"),
            (#""send":[{"to":"/a","priority":"urgent"}]"#, "high, normal or low"),
            (#""send":[{"to":"/a","expires_ms":0}]"#, "1 to 31622400000"),
            (#""timers":[{"after_ms":1}]"#, "timers[0] of its answer has no name"),
            (#""timers":[{"name":"t"}]"#, "needs one of after_ms"),
            (#""timers":[{"name":"t","every_ms":999}]"#, "1000 to"),
            (#""timers":[{"name":"t","cron":"99 * * * *"}]"#, "the minute '99'"),
        ])
    func mistakes(_ members: String, _ told: String) {
        let error = #expect(throws: TurnFailure.self) { try self.answer(members) }
        #expect(error?.invalidResult?.contains(told) == true, "\(String(describing: error))")
    }

    @Test("reply is optional, and null members count as absent, except for the state")
    func nulls() throws {
        let line = #"{"id":"\#(self.id)","error":null,"timers":null,"state":null,"send":[{"to":"/a","ref":null}]}"#
        let answer = try ExecLine.answer(in: Array(line.utf8), to: self.id.description)
        #expect(answer.turn.reply == Array("null".utf8) && answer.state == Array("null".utf8))
        #expect(answer.turn.sendings == [TurnAnswer.Sending(to: try ActorPath("/a"), Array("null".utf8))])
        let failed = #"{"id":"\#(self.id)","reply":null,"state":null,"error":{"code":"a","message":"b"}}"#
        var error = MeshError(.handlerFailed, "a: b", accepted: .yes)
        error.cause = HandlerCause(code: "a", details: "", isRefusal: false)
        #expect(throws: TurnFailure.refused(error, as: FailureType("a"))) {
            try ExecLine.answer(in: Array(failed.utf8), to: self.id.description)
        }
    }

    @Test("an answer that is an error sends nothing")
    func errorsSendNothing() {
        for more in [#""send":[]"#, #""timers":[]"#] {
            let line = #"{"id":"\#(self.id)","error":{"code":"a","message":"b"},\#(more)}"#
            let error = #expect(throws: TurnFailure.self) {
                try ExecLine.answer(in: Array(line.utf8), to: self.id.description)
            }
            #expect(error?.invalidResult?.contains("cannot change or send") == true)
        }
    }

    @Test("what an actor remembers goes along as it was written, and what it shall remember is taken out so")
    func state() throws {
        let line = try self.request(Array("1".utf8), state: Array("{\n\"n\": 1.10}".utf8))
        #expect(line.contains("\"state\":{ \"n\": 1.10}") && line.contains("\"body\":1"))
        #expect(try !self.request(Array("1".utf8)).contains("state"))
        let answer = try ExecLine.answer(
            in: Array("{\"id\":\"\(self.id)\",\"reply\":1,\"state\": {\"n\": 2.0} }".utf8), to: self.id.description)
        #expect(answer.state.map { String(decoding: $0, as: UTF8.self) } == "{\"n\": 2.0}")
        let large = "\"" + String(repeating: "x", count: 1 << 20) + "\""
        let tooLarge = Array("{\"id\":\"\(self.id)\",\"reply\":1,\"state\":\(large)}".utf8)
        let error = #expect(throws: TurnFailure.self) { try ExecLine.answer(in: tooLarge, to: self.id.description) }
        #expect(error?.invalidResult?.contains("its state has 1048578 bytes") == true)
    }

    @Test("a program's error reaches the caller with code and message")
    func failure() {
        let line = Array("{\"id\":\"\(self.id)\",\"error\":{\"code\":\"bad\",\"message\":\"no\"}}".utf8)
        do {
            _ = try ExecLine.answer(in: line, to: self.id.description)
            Issue.record("an error was taken for a reply")
        } catch {
            guard case .refused(let refused, as: _) = error else {
                Issue.record("\(error)")
                return
            }
            #expect(refused.code == .handlerFailed)
            #expect(refused.message == "bad: no")
        }
    }

    @Test("what a program says of its failure is cut by bytes, for one character may have a million of them")
    func longFailure() {
        let message = "a" + String(repeating: "\u{301}", count: 300_000)
        let line = Array("{\"id\":\"\(self.id)\",\"error\":{\"code\":\"bad\",\"message\":\"\(message)\"}}".utf8)
        #expect {
            _ = try ExecLine.answer(in: line, to: self.id.description)
        } throws: { error in
            guard case .refused(let refused, as: _)? = error as? TurnFailure else { return false }
            return refused.message.utf8.count <= 5_000
        }
    }

    @Test(
        "a handler's code counts as one of the node's own failures only for a rule that names it",
        arguments: [FailureType.timeout, .crashed, .hostLost, .invalidResult])
    func ownCodes(code: FailureType) throws {
        func failure(under rules: [[FailureType]]) throws -> (type: FailureType, attempts: Int?) {
            let backoff = RetryPolicy.standard.rules[0].backoff
            let retry = RetryPolicy(rules.map { RetryPolicy.Rule($0, attemptsMax: 2, backoff: backoff) })
            let line = Array(#"{"id":"\#(self.id)","error":{"code":"\#(code)","message":"b"}}"#.utf8)
            let error = #expect(throws: TurnFailure.self) {
                try ExecLine.answer(in: line, to: self.id.description, retry: retry)
            }
            guard case .refused(let refusal, as: let type?)? = error else { throw try #require(error) }
            #expect(refusal.message == "\(code): b")
            return (type, retry.rule(for: type)?.attemptsMax)
        }
        #expect(try !failure(under: []).type.isNameable)
        #expect(try failure(under: []).attempts == nil)
        #expect(try failure(under: [[FailureType("busy")]]).attempts == nil)
        #expect(try failure(under: [[code]]).attempts == 2)
        #expect(try failure(under: [[]]).attempts == 2)
    }

    @Test(
        "an invalid answer that names its message fails the turn, and is no crash",
        arguments: [
            #"{"id":"ID","reply":1,"error":{"code":"a","message":"b"}}"#, #"{"id":"ID","error":"no"}"#,
            #"{"id":"ID","error":{"code":"a","message":"b"},"state":1}"#, #"{"id":"ID","error":{"code":7}}"#,
            #"{"id":"ID","error":{"code":"a","message":"\ud800"}}"#, #"{"id":"ID","reply":}"#,
            #"{"id":"ID","reply":1,"reply":2}"#, #"{"id":"ID","reply":"a"b"}"#, "{'id': 'ID', 'reply': 1}",
            #" { "state" : [NaN, {"id": "}\",:"}], "id" : "ID" } "#,
            #"{"id":"ID","reply":\#(String(repeating: "[", count: 600) + String(repeating: "]", count: 600))}"#,
        ])
    func invalid(text: String) {
        let line = Array(text.replacing("ID", with: self.id.description).utf8)
        let error = #expect(throws: TurnFailure.self) { try ExecLine.answer(in: line, to: self.id.description) }
        #expect(error?.invalidResult != nil, "\(String(describing: error))")
    }

    @Test(
        "a line that does not name the message is a crash",
        arguments: [
            "", "[]", "nonsense", "{", "{:,:}", #"{"\"#, #"{"reply":1}"#, #"{"id":"other","reply":1}"#,
            #"{"id":"other","reply":NaN}"#, #"{"reply":{"id":"ID","n":NaN}}"#,
        ])
    func broken(text: String) {
        let line = Array(text.replacing("ID", with: self.id.description).utf8)
        do {
            _ = try ExecLine.answer(in: line, to: self.id.description)
            Issue.record("\(text) was taken for a reply")
        } catch {
            guard case .crashed = error else {
                Issue.record("\(error)")
                return
            }
        }
    }

    @Test("lines are cut where they end, and no longer than allowed")
    func splitting() {
        var splitter = LineSplitter(lineBytesMax: 4)
        #expect(splitter.add(Array("ab".utf8).raw).isEmpty)
        let lines = splitter.add(Array("c\r\n\nlonger\nx".utf8).raw)
        #expect(lines.map { String(decoding: $0.bytes, as: UTF8.self) } == ["abc", "", "long"])
        #expect(lines.map(\.isCut) == [false, false, true])
        #expect(splitter.add(Array("\n".utf8).raw).map(\.bytes) == [Array("x".utf8)])
    }
}
