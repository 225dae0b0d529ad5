import MeshAPI
import MeshCore
import MeshRuns
import Testing

@testable import MeshJournal

@Suite("A run's call of an actor") struct ActorMessageTests {
    private static func end(of outcome: Outcome) -> StepEnd { StepEnd(of: outcome, at: "pay#0", hiding: Redactor()) }

    private static func error(isRefusal: Bool) -> Outcome {
        var error = MeshError(.handlerFailed, "too low", hint: "pay in")
        error.cause = HandlerCause(code: "no_funds", details: #"{"has":5}"#, isRefusal: isRefusal)
        return .failed(error)
    }

    @Test("is stored as a wait that executes once")
    func stored() throws {
        var start = StepStart(key: "pay#0", kind: .actor)
        start.markWait()
        let read = try JSON.decode(StepStart.self, from: JSON.encode(start))
        #expect(read.isWait == true && read.once == true && read.mayTakeEffect)
        let waits: [RunRecord.Wait] = [.actor, .timer, .child("ab")]
        #expect(try JSON.decode([RunRecord.Wait].self, from: JSON.encode(waits)) == waits)
    }

    @Test("ends with the reply, which is text unless it is JSON")
    func replies() {
        #expect(Self.end(of: .reply(Array("[1,\n2]".utf8))).result?.value == [1, 2])
        #expect(Self.end(of: .reply(Array("done".utf8))).result?.value == "done")
    }

    @Test("has a known outcome after a refusal or a fault")
    func errors() {
        let (refusal, fault) = (Self.end(of: Self.error(isRefusal: true)), Self.end(of: Self.error(isRefusal: false)))
        #expect(refusal.error == AgentError("no_funds", "too low", hint: "pay in", details: ["has": 5]))
        #expect(fault.error?.code == "handler_failed")
        #expect(fault.error?.details == ["has": 5, "code": "no_funds"])
        #expect(!refusal.isInterrupted && !fault.isInterrupted)
    }

    @Test("may have taken effect if its reply cannot be recorded")
    func deepReply() {
        let body = String(repeating: "[", count: 70) + String(repeating: "]", count: 70)
        #expect(Self.end(of: .reply(Array(body.utf8))).isInterrupted)
    }
}
