import MeshAPI
import MeshCore
import Testing

@testable import MeshJournal
@testable import MeshRunActors

@Suite("An open run") struct OpenRunTests {
    private static let usage = #"{"cost":0,"tokens_in":1,"tokens_out":2}"#
    private static let claim =
        #"{"token":"t","host":"h","node":"n","steps":[],"begunBelow":0,"begun":[],"isExcused":true}"#
    private static let end = #"{"status":"canceled","at":0}"#

    @Test(
        "reads and writes each phase with its stored keys",
        arguments: [
            ("gated", #""admitted":0,"isParked":false,"isScheduled":true,"needsWorker":true,"waitsForVersion":true"#),
            ("held", #""admitted":0,"isParked":true,"hold":{"children":[]},"hasUndo":true,"stop":\#(end)"#),
            ("queued", #""admitted":1,"isParked":false,"due":5,"wasParked":true,"undoing":\#(end)"#),
            (
                "executing",
                #""admitted":1,"isParked":false,"claim":\#(claim),"timeout":9,"timeoutDue":8,"timeoutLeft":7"#
            ),
            (
                "parked",
                #""admitted":1,"isParked":true,"wasParked":true,"place":"released","questions":["q"],"sleepEnd":4"#
            ),
            ("parked", #""admitted":1,"isParked":true,"wasParked":true,"stall":"why","stallStep":"k","stallTried":3"#),
            (
                "queued",
                #""admitted":1,"isParked":false,"stall":"why","tried":[{"version":"1"}],"trial":{"version":"2"}"#
            ),
            ("queued", #""admitted":1,"isParked":false,"receivers":[{"key":"k","name":"s"}],"canceledWaits":["c"]"#),
            ("queued", #""admitted":1,"isParked":false,"unreceived":["s"],"waitStarts":{"k":1},"spent":\#(usage)"#),
        ])
    func format(phase: String, fields: String) throws {
        let text = """
            {"gates":[{"path":"/meshnode/limit/a","capacity":1}],"history":2,"watchers":["w"],"dispatch":3,"failures":1,
            "waits":{"k":"","c":"child"},"usage":\(Self.usage),\(fields)}
            """
        let open = try JSON.decode(OpenRun.self, from: text.utf8)
        #expect("\(open.phase)".hasPrefix(phase))
        #expect(
            try JSON.decode(JSONValue.self, from: JSON.encode(open)) == JSON.decode(JSONValue.self, from: text.utf8))
    }

    @Test("a new leader waits out a lease, whatever end a wrong clock has stored")
    func inheritedLease() {
        let (leases, partition) = (Leases(), Partition(index: 0))
        func remaining(_ stored: Duration) -> Duration {
            leases.remaining(of: "r", in: partition, usual: .seconds(2), stored: stored)
        }
        #expect(remaining(.zero) == .seconds(2))
        #expect(remaining(.seconds(8)) == .seconds(8))
        #expect(remaining(.seconds(86_400)) == Leases.lengthMax)
    }
}
