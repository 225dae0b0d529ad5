import MeshAPI
import MeshRuns
import Testing

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices

/// Writes a journal by hand.
private struct Journal {
    var history = RunHistory(id: "r", record: RunRecord(agent: "a", fingerprint: "f", created: 1, retention: 2))

    var calls: [CallEntry] { CallRecord(self.history).calls }

    /// A worker's chat has a digest.
    mutating func reply(_ key: String, isWorkers: Bool = false, _ calls: [(name: String, arguments: String)]) {
        let listed = calls.enumerated().map { ToolCall(id: "c\($0)", name: $1.name, arguments: $1.arguments) }
        let reply: JSONValue = ["provider": "p", "model": "m", "calls": JSONValue(encoding: listed)]
        self.begin(StepStart(key: key, kind: .model, digest: isWorkers ? "chat" : nil))
        self.end(key, reply)
    }

    mutating func begin(_ start: StepStart) { self.history.apply(.began(start)) }

    mutating func begin(_ key: String, _ kind: StepKind = .tool, once: Bool = false) {
        var start = StepStart(key: key, kind: kind, name: "billing", digest: "d")
        if once { start.markOnce() }
        if kind == .agent { start.childCall?.run = "child" }
        if kind == .agent || kind == .question { start.markWait() }
        self.begin(start)
    }

    mutating func end(_ key: String, _ result: JSONValue) {
        self.history.apply(.ended(StepEnd(key: key, result: RawJSON(result))))
    }

    mutating func fail(_ key: String, _ error: AgentError, account: EffectAccount? = nil) {
        var end = StepEnd(key: key, error: error)
        end.account = account
        self.history.apply(.ended(end))
    }

    mutating func ask(_ key: String, answer: Bool? = nil) {
        self.begin(key + "/approval", .question)
        if let answer { self.end(key + "/approval", ["input": .bool(answer)]) }
    }
}

@Suite("The record of a run's calls") struct CallRecordTests {
    @Test("gives each call the state that its steps show")
    func states() {
        var journal = Journal()
        journal.reply("model#0", Array(repeating: ("pay", "{}"), count: 8))
        journal.ask("model#0/1")
        journal.ask("model#0/2", answer: false)
        journal.begin("model#0/3")
        journal.begin("model#0/4", once: true)
        journal.fail("model#0/4", AgentError(.toolTimeout, "late"))
        journal.ask("model#0/5", answer: true)
        journal.begin("model#0/5")
        journal.end("model#0/5", "paid")
        journal.begin("model#0/6")
        journal.fail("model#0/6", AgentError(.toolFailed, "no funds"))
        journal.begin("model#0/7")
        journal.end("model#0/7", "held")
        journal.begin("undo:model#0/7", .undo)
        journal.end("undo:model#0/7", .null)
        let calls = journal.calls
        #expect(
            calls.map(\.state) == [.notBegun, .awaitsApproval, .rejected, .unknown, .unknown, .done, .failed, .undone])
        #expect(calls.filter(\.isEffect).map(\.id.index) == [4, 5])
        #expect(calls[4].result == "Error: late (the call may have taken effect)")
    }

    @Test("follows a step's link, whatever its key")
    func links() {
        var journal = Journal()
        journal.reply("ask", isWorkers: true, [("refund", "900"), ("refund", "20")])
        var start = StepStart(key: "anything", kind: .tool)
        start.call = CallLink(CallID(step: "ask", index: 1))
        journal.begin(start)
        journal.end("anything", "paid")
        #expect(journal.calls.map(\.state) == [.unknown, .done])
    }

    @Test(
        "finds the steps of the SDKs of 0.4.0 by their keys",
        arguments: [
            ["model#0", "refund#1", "refund#2", "model#1", "refund#3"],
            [
                "chat#0.model#0", "chat#0.tool.refund#0", "chat#0.tool.refund#1", "chat#0.model#1",
                "chat#0.tool.refund#2",
            ],
        ])
    func oldKeys(keys: [String]) {
        var journal = Journal()
        // In Python, the function's own step takes a number of that name.
        journal.begin("refund#0", .step)
        journal.end("refund#0", .null)
        journal.reply(keys[0], isWorkers: true, [("refund", "900"), ("refund", "20")])
        journal.ask(keys[1], answer: false)
        journal.begin(keys[2])
        journal.end(keys[2], "paid 20")
        journal.reply(keys[3], isWorkers: true, [("refund", "30"), ("mail", "{}")])
        journal.begin(keys[4])
        journal.end(keys[4], "paid 30")
        #expect(journal.calls.map(\.state) == [.rejected, .done, .done, .unknown])
        #expect(journal.calls[1...2].map(\.result) == ["paid 20", "paid 30"])
    }

    @Test("lists a child's effects with those of its children, and keeps the list short")
    func accounts() throws {
        var child = Journal()
        child.reply("model#0", [("pay", #"{"order":7}"#), ("look", "{}")])
        child.begin("model#0/0", once: true)
        child.end("model#0/0", "receipt 88")
        child.begin("model#0/1")
        let account = EffectAccount(of: child.history, hasCompleted: false)
        #expect(account.lines == [#"pay {"order":7} -> receipt 88"#])

        var parent = Journal()
        parent.reply("model#0", Array(repeating: ("billing", "{}"), count: 20))
        for index in 0..<20 {
            parent.begin("model#0/\(index)", .agent)
            parent.fail("model#0/\(index)", AgentError(.toolFailed, "broken"), account: account)
        }
        let call = try #require(parent.calls.first)
        #expect(call.isEffect && call.result.hasPrefix("Error: billing did not complete"))
        #expect(call.result.contains("receipt 88") && call.result.hasSuffix("broken"))
        let above = EffectAccount(of: parent.history, hasCompleted: false)
        #expect(above.lines.count == 8 && above.hasOthers == true)
    }

    @Test("takes a child that has failed without an account for an effect", arguments: [nil, EffectAccount.empty])
    func missingAccount(account: EffectAccount?) {
        var journal = Journal()
        journal.reply("model#0", [("billing", "{}")])
        journal.begin("model#0/0", .agent)
        journal.fail("model#0/0", AgentError(.toolFailed, "broken"), account: account)
        #expect(journal.calls.map(\.isEffect) == [account == nil])
    }

    @Test("says nothing of the calls of a child with guardrails")
    func concealedAccount() {
        var journal = Journal()
        journal.history.record.tags = RunTags()
        journal.history.record.tags?.isGuarded = true
        journal.begin("pay#0", once: true)
        journal.end("pay#0", "secret")
        #expect(EffectAccount(of: journal.history, hasCompleted: false) == .unknown)
    }

    @Test("lets a retry keep an approved call's answer, and not repeat that call")
    func approvedCall() throws {
        var journal = Journal()
        journal.reply("model#0", [("refund", "900")])
        journal.ask("model#0/0", answer: true)
        journal.begin("model#0/0")
        journal.fail("model#0/0", .canceled)
        journal.history.apply(.finished(RunEnd(status: .canceled)))
        let plan = try RetryPlan(journal.history, RetryRequest())
        #expect(plan.kept.map(\.start.key) == ["model#0", "model#0/0/approval"])
        let call = try #require(plan.table.first { $0.start.key == "model#0/0" })
        #expect(call.outcome == .unknown && call.has(.once))
    }

    @Test(
        "reads each kind of stored step, and writes it as it was",
        arguments: [
            #"{"at":1,"key":"a","kind":"tool","name":"pay","digest":"d","once":true,"isBeside":true,"isInner":true}"#,
            #"{"at":1,"key":"a","kind":"question","isWait":true,"copy":"spare","ranOn":"n","isOrdered":true}"#,
            #"{"at":1,"key":"a","kind":"agent","child":"c","earlierChild":"e","isWait":true,"isHidden":true}"#,
            #"{"at":1,"key":"undo:a","kind":"undo","child":"c","isWait":true,"slot":"s"}"#,
            #"{"at":1,"key":"a~2","kind":"agent","node":"n","of":"a","undo":true,"once":true,"values":true,"turn":3,"item":"i"}"#,
            #"{"at":1,"key":"a","kind":"tool","node":"n","purpose":{"kind":"tool"},"call":{"step":"m","index":1,"part":true}}"#,
            #"{"at":1,"key":"a","kind":"tool","arguments":{"x":1},"isUnrecorded":true}"#,
        ])
    func storedSteps(json: String) throws {
        let written = JSON.encode(try JSON.decode(StepStart.self, from: json.utf8))
        let fields = try [written, Array(json.utf8)].map { try JSON.decode(JSONValue.self, from: $0).canonical }
        #expect(fields[0] == fields[1])
    }

    @Test("rewinds keep the note of a turn that could not be stored") func lostTurn() throws {
        let text = "[A turn could not be stored. Its tool calls may have taken effect.]"
        var note = ExchangeMessage(ChatMessage(.user, text), mark: .note)
        for _ in 0..<2 {
            note = try #require(Sessions.note(of: [Exchange(run: nil, messages: [note])]))
            #expect(note.notedEffects == ["- " + text])
        }
    }
}
