import MeshCore
import MeshMailboxes
import Testing

@Suite("The tries of a message") struct MessageTryTests {
    private static let retry = RetryPolicy([
        .init(attemptsMax: 4, backoff: Backoff(.constant, first: .milliseconds(10), max: .milliseconds(10)))
    ])

    private func fail(_ group: LeadGroup, _ type: FailureType) throws {
        group.finish(try #require(group.hosted.first), .failed(type, MeshError(.handlerFailed, "no")))
        group.pass(.milliseconds(20))
    }

    @Test("an error and a replay begin a new try, and a crash of the handler or the node does not") func tries() throws
    {
        let group = LeadGroup.ready(kinds: TestKinds(retry: Self.retry))
        group.send(1, to: "/hosted/a")
        group.settle()
        try self.fail(group, .crashed)
        try self.fail(group, FailureType("busy"))
        group.crash(0)
        group.restart(0)
        group.elect(0)
        group.pass(.milliseconds(20))
        try self.fail(group, .timeout)
        try self.fail(group, FailureType("busy"))
        group.request(.deadLetters(.replay(path("/hosted/a"), [1]), Requester(node: nil, number: 9)))
        group.pass(.milliseconds(20))
        let (first, second) = (MailboxOffset(.normal, 0).rawValue, MailboxOffset(.normal, 1).rawValue)
        let expected = ["\(first)-0", "\(first)-0", "\(first)-1", "\(first)-1", "\(first)-1", "\(second)-0"]
        #expect(group.runs.map(\.order.messageTry?.description) == expected)
    }
}
