import MeshClient
import MeshSupport
import Synchronization
import Testing

@Suite("A client moves on from a node that fails")
struct FailoverTests {
    private struct Cause: Error {}

    /// Node N has the description "N". Without ports, no request reaches the network.
    private func failover(ports: [UInt16] = [0, 0, 0]) -> Failover {
        let nodes = ports.enumerated().map {
            NodeAPI(NodeAddress(.host("127.0.0.1", port: Int($1), isTLS: false), description: "\($0)"))
        }
        return Failover(nodes) { error, _ in
            if case NodeFailure.unreachable = error { return (error, .unreachable) }
            return (error, error is NodeFailure ? .lost : nil)
        }
    }

    /// The nodes that a request goes to, if its first tries fail with these errors. "!" says that it gave up.
    private func route(
        _ failover: Failover, _ errors: [any Error], retryTime: Duration = .zero, isRepeatable: Bool = true,
        waitsForNodes: Bool = false
    ) async -> String {
        var route = ""
        var errors = errors[...]
        do {
            try await failover.ask(retryTime: retryTime, isRepeatable: isRepeatable, waitsForNodes: waitsForNodes) {
                route += $0.address.description
                if let error = errors.popFirst() { throw error }
            }
        } catch { route += "!" }
        return route
    }

    @Test("every node is tried although the time is used up, and the next request goes to the one that answered")
    func silentNodes() async {
        let failover = self.failover()
        let silent = NodeFailure.silent(.seconds(45))
        #expect(await self.route(failover, [silent, silent]) == "012")
        #expect(await self.route(failover, []) == "2")
        #expect(await self.route(failover, [silent, silent, silent]) == "201!")
    }

    @Test("a request goes round again only if a node was reached, or if it waits for nodes")
    func secondRound() async {
        let away: [any Error] = Array(repeating: NodeFailure.unreachable(Cause()), count: 3)
        let long = Duration.seconds(600)
        #expect(await self.route(self.failover(), away, retryTime: long) == "012!")
        #expect(await self.route(self.failover(), away, retryTime: long, waitsForNodes: true) == "0120")
        #expect(await self.route(self.failover(), [NodeFailure.broken(Cause())] + away, retryTime: long) == "01201")
    }

    @Test("a lasting error ends a request, and so does a possible effect that must not be repeated")
    func noRepeat() async {
        #expect(await self.route(self.failover(), [Cause()]) == "0!")
        let errors: [any Error] = [NodeFailure.unreachable(Cause()), NodeFailure.broken(Cause())]
        #expect(await self.route(self.failover(), errors, isRepeatable: false) == "01!")
    }

    @Test("a node that refuses the caller does not get the next request")
    func refusingNode() async {
        let failover = self.failover()
        #expect(await self.route(failover, [NodeFailure.broken(Cause()), Cause()]) == "01!")
        #expect(await self.route(failover, []) == "0")
    }

    @Test("nodes that are down do not hide the error of the one that was reached", arguments: ["0", "1", "2"])
    func reportedError(reached: String) async {
        let failure = await #expect(throws: NodeFailure.self) {
            try await self.failover().ask { node -> Int in
                throw node.address.description == reached ? NodeFailure.silent(.zero) : .unreachable(Cause())
            }
        }
        if case .silent = failure { return }
        Issue.record("it reported \(String(describing: failure))")
    }

    @Test("a stream that breaks continues at the next node", .timeLimit(.minutes(1)))
    func brokenStream() async throws {
        let servers = [
            try FixedAnswer("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nnot a chunk\r\n"),
            try FixedAnswer("HTTP/1.1 200 OK\r\ncontent-length: 15\r\n\r\nid: 2\ndata: b\n\n"),
        ]
        let failover = self.failover(ports: servers.map(\.port))
        var stream = ResumableEvents("/", after: "1", from: failover, retryTime: .zero, outageMax: .zero)
        var ids: [String] = []
        while let events = try await stream.next() { ids += events.map(\.id) }
        #expect(ids == ["2"])
        #expect(stream.hasAdvanced)
        #expect(servers.map { $0.connections.value.load(ordering: .relaxed) } == [1, 1])
    }
}
