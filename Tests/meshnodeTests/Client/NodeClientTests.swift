import Foundation
import MeshClient
import MeshSupport
import Synchronization
import Testing

@testable import MeshDaemon
@testable import meshnode

@Suite("What a node says, and how long its silence is borne")
struct NodeClientTests {
    @Test("a stream of events that falls silent ends as if the node were away")
    func silentStream() async throws {
        // On a machine that is busy, silence may end the stream before its event was looked at: then again, with timeout.
        var silenceMax = Duration.milliseconds(300)
        while silenceMax < .seconds(60) {
            let (heard, failure) = try await self.listen(silenceMax: silenceMax)
            #expect(failure?.isAbsence == true)
            // Only commands that have the flag are told to use it.
            #expect(failure?.hint.contains("--timeout") == false)
            if heard == ["1-1"] { return }
            silenceMax *= 3
        }
        Issue.record("the event was never heard")
    }

    @Test("requests and finished streams reuse their connections")
    func reuse() async throws {
        let server = try FixedAnswer("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\ndata: 1\n\n")
        let node = NodeAPI(NodeAddress(.host("127.0.0.1", port: Int(server.port), isTLS: false), description: "test"))
        var events = 0
        for _ in 0..<20 {
            #expect(try await node.request("GET", "/").body.count == 9)
            try await node.follow("/") { _ in events += 1 }
        }
        #expect(events == 20)
        // A request can begin before the connection of the previous one is back in its pool.
        #expect(server.connections.value.load(ordering: .relaxed) < 10)
    }

    private func listen(silenceMax: Duration) async throws -> (heard: [String], failure: CommandFailure?) {
        let server = try FixedAnswer(
            "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\nevent: user\nid: 1-1\ndata: {}\n\n")
        let address = try NodeAddress(
            node: "127.0.0.1:\(server.port)", data: "/nonexistent", tokenFile: nil, environment: [:])
        let heard = Mutex<[String]>([])
        let failure = await #expect(throws: CommandFailure.self) {
            try await NodeAPI(address, silenceMax: silenceMax).follow("/v1/events") { event in
                heard.withLock { $0.append(event.id) }
            }
        }
        return (heard.withLock { $0 }, failure)
    }
}
