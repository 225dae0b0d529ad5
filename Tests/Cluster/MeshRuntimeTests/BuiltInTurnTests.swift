import MeshAPI
import MeshCore
import MeshMailboxes
import MeshRuntime
import Testing

/// A built-in actor and what it remembers, without a node around it.
private struct Bench {
    let actor: BuiltIn
    var state = ActorState()

    mutating func turn(_ body: String) throws(MeshError) -> String {
        text(try self.answer(body).reply)
    }

    mutating func answer(
        _ body: String, _ kind: Envelope.Kind = .ask, at wall: UInt64 = 0
    ) throws(MeshError) -> TurnAnswer {
        let message = Message(id: MessageID(high: 0, low: 1), body: Array(body.utf8))
        return try self.actor.turn(Envelope(message, kind: kind), at: wall, state: &self.state)
    }
}

@Suite("Turns of built-in actors") struct BuiltInTurnTests {
    @Test("belong to reserved paths only, whatever others call theirs")
    func reserved() throws {
        #expect(BuiltIn(try ActorPath("/meshnode/counter/a")) == .counter)
        #expect(BuiltIn(try ActorPath("/shop/counter/a")) == nil)
    }

    @Test(
        "only calls that can change nothing count as reads",
        arguments: [
            ("/meshnode/counter/a", "{\"read\":true}", true), ("/meshnode/counter/a", "{\"add\":0}", false),
            ("/meshnode/counter/a", "{\"read\":true,\"add\":1}", false), ("/meshnode/counter/a", "nonsense", false),
            ("/meshnode/register/a", " {\"read\": true}", true), ("/meshnode/register/a", "{\"write\":1}", false),
            ("/meshnode/register/a", "{\"read\":false}", false), ("/meshnode/queue/a", "{\"pop\":true}", false),
            ("/meshnode/echo/a", "anything", true), ("/meshnode/schedule/a", "{\"read\":true}", true),
            ("/meshnode/schedule/a", "{\"cancel\":true}", false),
        ])
    func reads(_ place: String, _ body: String, _ isRead: Bool) throws {
        let path = try ActorPath(place)
        let actor = try #require(BuiltIn(path))
        let message = Message(id: MessageID(high: 0, low: 1), body: Array(body.utf8))
        #expect(actor.onlyReads(Letter(path, Envelope(message, kind: .ask))) == isRead)
        // Of a message that is told, the acceptance is what counts; under a key, that it is remembered.
        #expect(!actor.onlyReads(Letter(path, Envelope(message, kind: .tell))))
        var keyed = message
        keyed.idempotency = Fingerprint(ofKey: "k", path: path)
        #expect(!actor.onlyReads(Letter(path, Envelope(keyed, kind: .ask))))
    }

    @Test("a register holds null, then what was last written, as it was written") func register() throws {
        var register = Bench(actor: .register)
        #expect(try register.turn("{\"read\":true}") == "{\"value\":null,\"swapped\":false}")
        #expect(try register.turn(" { \"write\" : {\"b\": 1.0} } ") == "{\"value\":{\"b\": 1.0},\"swapped\":true}")
        #expect(try register.turn("{\"read\": true }") == "{\"value\":{\"b\": 1.0},\"swapped\":false}")
    }

    @Test("cas compares values and not their spelling, and tells what is there when it fails") func cas() throws {
        var register = Bench(actor: .register)
        #expect(
            try register.turn("{\"cas\":[null,{\"a\":1,\"b\":[2]}]}")
                == "{\"value\":{\"a\":1,\"b\":[2]},\"swapped\":true}")
        #expect(try register.turn("{\"cas\":[1, 2]}") == "{\"value\":{\"a\":1,\"b\":[2]},\"swapped\":false}")
        #expect(
            try register.turn("{\"cas\":[{\"b\":[2.0],\"\\u0061\":10e-1} , 2 ]}") == "{\"value\":2,\"swapped\":true}")
    }

    @Test(
        "a register refuses what it cannot read, and keeps its value",
        arguments: [
            "", "1", "{}", "[]", "{\"read\":false}", "{\"write\":1,\"read\":true}", "{\"cas\":1}", "{\"cas\":[1]}",
            "{\"cas\":[1,2,3]}", "{\"swap\":[1,2]}", "{\"write\":{\"a\":1,\"a\":2}}", "{\"write\":1e9999999999}",
            "{\"cas\":[7,{\"a\":1,\"a\":2}]}",
        ])
    func badRegister(_ body: String) throws {
        var register = Bench(actor: .register)
        _ = try register.turn("{\"write\":7}")
        let error = #expect(throws: MeshError.self) { try register.turn(body) }
        #expect(error?.code == .invalidArgument)
        #expect(error?.accepted == .yes)
        #expect(error?.hint.isEmpty == false)
        #expect(try register.turn("{\"read\":true}") == "{\"value\":7,\"swapped\":false}")
    }

    @Test("a value of 64 KiB is kept and one byte more is refused") func size() throws {
        let largest = "\"" + String(repeating: "x", count: (64 << 10) - 2) + "\""
        for (actor, verb) in [(BuiltIn.register, "write"), (.queue, "push")] {
            var bench = Bench(actor: actor)
            #expect(try bench.turn("{\"\(verb)\":\(largest)}").contains(largest))
            let error = #expect(throws: MeshError.self) { try bench.turn("{\"\(verb)\":[\(largest)]}") }
            #expect(error?.code == .tooLarge)
        }
    }

    @Test("a queue gives what was pushed in the order of pushing, then null, and then remembers nothing")
    func queue() throws {
        var queue = Bench(actor: .queue)
        #expect(try queue.turn("{\"pop\":true}") == "{\"value\":null}")
        for value in ["1", "{\"a\": 2}", "null"] {
            #expect(try queue.turn("{\"push\":\(value)}") == "{\"value\":\(value)}")
        }
        #expect(try queue.turn("{\"pop\":true}") == "{\"value\":1}")
        #expect(try queue.turn("{\"push\":4}") == "{\"value\":4}")
        for value in ["{\"a\": 2}", "null", "4", "null"] {
            #expect(try queue.turn("{\"pop\":true}") == "{\"value\":\(value)}")
        }
        #expect(queue.state.isEmpty)
    }

    @Test("a full queue refuses, by number and by size, until something is popped") func fullQueue() throws {
        var byNumber = Bench(actor: .queue)
        for number in 0..<1000 { _ = try byNumber.turn("{\"push\":\(number)}") }
        let long = "\"" + String(repeating: "x", count: 60_000) + "\""
        var bySize = Bench(actor: .queue)
        for _ in 0..<((4 << 20) / 60_002) { _ = try bySize.turn("{\"push\":\(long)}") }
        for var queue in [byNumber, bySize] {
            let error = #expect(throws: MeshError.self) { try queue.turn("{\"push\":\(long)}") }
            #expect(error?.code == .overloaded)
            #expect(error?.accepted == .yes)
            _ = try queue.turn("{\"pop\":true}")
            #expect(try queue.turn("{\"push\":\(long)}").contains(long))
        }
    }

    @Test(
        "a queue refuses what it cannot read",
        arguments: ["", "1", "{}", "{\"pop\":false}", "{\"push\":1,\"pop\":true}", "{\"push\":}", "{\"peek\":true}"])
    func badQueue(_ body: String) throws {
        var queue = Bench(actor: .queue)
        let error = #expect(throws: MeshError.self) { try queue.turn(body) }
        #expect(error?.code == .invalidArgument)
        #expect(queue.state.isEmpty)
    }

    @Test("state that nobody here wrote is damage, and said to be", arguments: [BuiltIn.counter, .queue])
    func damaged(_ actor: BuiltIn) {
        var bench = Bench(actor: actor)
        bench.state["value"] = [1, 2, 3]
        bench.state["bounds"] = [1, 2, 3]
        let body = actor == .counter ? "{\"add\":1}" : "{\"pop\":true}"
        let error = #expect(throws: MeshError.self) { try bench.turn(body) }
        #expect(error?.code == .internalError)
    }

    @Test("a schedule sets its timer, sends when it is due, counts, and ends") func schedule() throws {
        let plan = "{\"to\":\"/r/a\",\"body\":{\"n\":1},\"every_ms\":60000,\"expires_ms\":5000}"
        var schedule = Bench(actor: .schedule)
        #expect(try schedule.turn("{\"read\":true}") == "{\"schedule\":null}")
        let set = try schedule.answer("{\"set\":\(plan)}", at: 1_000)
        #expect(set.timers == [TurnAnswer.Timer("due", .every(milliseconds: 60_000), Array(plan.utf8))])
        #expect(text(set.reply) == "{\"schedule\":\(plan),\"next_ms\":61000,\"sent\":0,\"given_up\":0}")
        let due = try schedule.answer(plan, .timer, at: 61_500)
        var sending = TurnAnswer.Sending(to: path("/r/a"), Array("{\"n\":1}".utf8))
        sending.life = 5_000
        #expect(due.sendings == [sending] && due.timers.isEmpty)
        #expect(try schedule.answer("it expired", .failure).sendings.isEmpty)
        #expect(
            try schedule.turn("{\"read\":true}")
                == "{\"schedule\":\(plan),\"next_ms\":121000,\"sent\":1,\"given_up\":1}")
        // What an earlier plan's timer has queued is not sent.
        #expect(try schedule.answer("{\"to\":\"/r/b\",\"every_ms\":60000}", .timer).sendings.isEmpty)
        let cancelled = try schedule.answer("{\"cancel\":true}")
        #expect(cancelled.timers == [TurnAnswer.Timer("due", .never)])
        #expect(try schedule.answer(plan, .timer).sendings.isEmpty)
        #expect(schedule.state.isEmpty)
    }

    @Test("a schedule for once is nothing any more when it has sent") func scheduleOnce() throws {
        var schedule = Bench(actor: .schedule)
        let plan = "{\"to\":\"/r/a\",\"after_ms\":500}"
        let set = try schedule.answer("{\"set\":\(plan)}", at: 1_000)
        #expect(text(set.reply).contains("\"next_ms\":1500"))
        #expect(
            try schedule.answer("1500 \(plan)", .timer, at: 1_500).sendings
                == [TurnAnswer.Sending(to: path("/r/a"), Array("null".utf8))])
        #expect(schedule.state.isEmpty)
    }

    @Test("a schedule that is set again while its timer goes off waits for the new one") func setAgain() throws {
        var schedule = Bench(actor: .schedule)
        let plan = "{\"to\":\"/r/a\",\"after_ms\":500}"
        let first = try #require(try schedule.answer("{\"set\":\(plan)}", at: 1_000).timers.first)
        let second = try #require(try schedule.answer("{\"set\":\(plan)}", at: 1_499).timers.first)
        let early = try schedule.answer(String(decoding: first.body, as: UTF8.self), .timer, at: 1_500)
        #expect(early.sendings.isEmpty)
        let due = try schedule.answer(String(decoding: second.body, as: UTF8.self), .timer, at: 1_999)
        #expect(due.sendings.count == 1)
    }

    @Test(
        "a schedule refuses what it cannot read, and stays as it was",
        arguments: [
            ("", "send {"), ("{\"set\":1}", "set is not an object"), ("{\"set\":{\"cron\":\"@daily\"}}", "no 'to'"),
            ("{\"set\":{\"to\":\"/a\"}}", "none of cron"), ("{\"set\":{\"to\":\"/a\",\"cron\":\"@dayly\"}}", "@daily"),
            ("{\"set\":{\"to\":\"/a\",\"every_ms\":10}}", "1000"),
            ("{\"set\":{\"to\":\"/a\",\"every_ms\":1000,\"cron\":\"@daily\"}}", "unknown member 'cron'"),
            ("{\"cancel\":false}", "send {"),
        ])
    func badSchedule(_ body: String, _ fix: String) throws {
        var schedule = Bench(actor: .schedule)
        _ = try schedule.turn("{\"set\":{\"to\":\"/a\",\"cron\":\"@daily\"}}")
        let before = try schedule.turn("{\"read\":true}")
        let error = #expect(throws: MeshError.self) { try schedule.turn(body) }
        #expect(error?.code == .invalidArgument && error?.hint.contains(fix) == true, "\(String(describing: error))")
        #expect(try schedule.turn("{\"read\":true}") == before)
    }
}
