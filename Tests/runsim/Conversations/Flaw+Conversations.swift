import MeshAPI
import MeshRuns
import MeshStore

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors

// The planted bugs of generated sessions. Each changes a command for an actor, or the entries that follow it.
extension Flaw {
    func change(inConversation body: inout [UInt8]) {
        var entries = Lines.split(body)
        guard !entries.isEmpty else { return }
        let head = entries.removeFirst()
        if var command = try? JSON.decode(RunActor.Command.self, from: head) {
            if self.change(&command, &entries) { body = Lines.join(command, entries) }
        } else if self == .rewindWithoutNote, case .rewind = try? JSON.decode(GateActor.Command.self, from: head) {
            body = head
        }
    }

    /// Returns whether the bug applies to the command.
    private func change(_ command: inout RunActor.Command, _ entries: inout [[UInt8]]) -> Bool {
        switch (self, command) {
        case (.lostJoinedEnd, .joined(_, let next)): command = next
        case (_, .joined(var end, var next)):
            let changes = [self.change(&end, &entries), self.change(&next, &entries)]
            command = .joined(end: end, next: next)
            return changes.contains(true)
        case (.wrongCall, .begin(let attempt, let ordinal, var start, let wait)):
            start.call?.index ^= 1
            command = .begin(attempt: attempt, ordinal: ordinal, step: start, wait: wait)
        case (.wrongCall, .record(let attempt, let ordinal, var start, let end, let time)):
            start.call?.index ^= 1
            command = .record(attempt: attempt, ordinal: ordinal, start: start, end: end, milliseconds: time)
        case (.childWithoutAccount, .finish(let attempt, var end, let next)):
            end.findings?.account = nil
            command = .finish(attempt: attempt, end: end, next: next)
        case (.childDeniesEffects, .finish(let attempt, var end, let next)):
            end.findings?.account = .empty
            command = .finish(attempt: attempt, end: end, next: next)
        case (.rejectionApproves, .answer(var end, let audit)):
            end.result = RawJSON(JSONValue(encoding: Answer(true)))
            command = .answer(end, audit: audit)
        case (.resultWithoutID, .finish):
            entries = entries.map {
                Array(String(decoding: $0, as: UTF8.self).replacing("tool_call_id", with: "x").utf8)
            }
        case (.failureAddsNothing, .finish(_, let end, _)) where end.status == .failed: entries = []
        case (.interruptOnlyCancels, .interrupt): command = .cancel
        case (.steeringLosesItsText, .record(let attempt, let ordinal, let start, var end, let time))
        where start.kind == .steer:
            end.result = nil
            command = .record(attempt: attempt, ordinal: ordinal, start: start, end: end, milliseconds: time)
        case (.retryKeepsEarlierExchange, .finish(let attempt, var end, let next)):
            end.change?.replaces = nil
            command = .finish(attempt: attempt, end: end, next: next)
        default: return false
        }
        return true
    }
}
