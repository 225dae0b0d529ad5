import MeshCore
import MeshMailboxes
import Testing

@Suite("Methods run before they are stored, and ahead of commits") struct LeadMethodTests {
    private static let actor = "/typed/a"
    private static let fault = TurnReport.End.failed(.fault, MeshError(.handlerFailed, "OSError: down"))
    private let group: LeadGroup

    /// The actor is active, and its six turns were quick enough to open the window. Its counter is 6.
    init() {
        let backoff = Backoff(.constant, first: .seconds(1), max: .seconds(1))
        self.group = LeadGroup.ready(replicas: 2, kinds: TestKinds(retry: RetryPolicy(faultsUpTo: 2, backoff: backoff)))
        self.group.handler = { order, state in
            let count = (state[[0]]?.first ?? 0) + (order.isRead ? 0 : 1)
            state[[0]] = [count]
            let changes = order.isRead ? [] : [StateChange(key: [0], value: [count])]
            return .finished(TurnResult(reply: [count], changes: changes, keys: 1))
        }
        for number: UInt64 in 101...106 { self.submit(number) }
        self.runAll()
        self.group.runs = []
    }

    private func submit(
        _ number: UInt64, _ method: String = "add", asks: Bool = true, key: UInt64? = nil, deadline: UInt64? = nil,
        priority: Envelope.Priority = .normal
    ) {
        let body = Array(#"{"$method":"\#(method)","args":{}}"#.utf8)
        self.group.submit(
            self.group.letter(
                number, to: Self.actor, asks: asks, priority: priority, key: key, deadline: deadline, body: body))
    }

    private func runAll() {
        self.group.settle()
        while let run = self.group.hosted.first {
            self.group.finish(run)
            self.group.settle()
        }
    }

    private func finishFirst(_ end: TurnReport.End? = nil) throws {
        self.group.finish(try #require(self.group.hosted.first), end)
    }

    private var counter: UInt8? { self.group.value([0], of: Self.actor)?.first }

    @Test("a call is one entry, and its reply waits for the commit")
    func oneEntry() throws {
        let entries = self.group.log.count
        self.submit(1, key: 1)
        self.group.flush()
        #expect(self.group.hosted.map(\.order.isCommitted) == [false] && self.group.log.count == entries)
        try self.finishFirst()
        self.group.flush()
        #expect(self.group.reply(to: 1) == nil)
        self.group.settle()
        #expect(self.group.reply(to: 1) == [7] && self.group.log.count == entries + 1)
    }

    @Test("a repeated key does not reach the worker")
    func repeatedKey() {
        self.submit(1, key: 1)
        self.submit(2, key: 1)
        self.runAll()
        self.submit(3, key: 1)
        self.runAll()
        #expect(self.group.ran == [1] && (1...3).allSatisfy { self.group.reply(to: $0) == [7] })
    }

    @Test("a slow call is stored while it runs, and commits without another turn")
    func slowCall() {
        self.submit(1)
        self.group.pass(.milliseconds(150))
        #expect(self.group.isAccepted(1) && self.group.record(of: Self.actor)?.count == 1)
        self.runAll()
        #expect(self.group.ran == [1] && self.group.reply(to: 1) == [7])
        #expect(self.group.record(of: Self.actor)?.count == 0)
    }

    @Test("a send is acknowledged during a call's turn, and stays behind that call if it fails")
    func sendBehindCall() throws {
        self.submit(1)
        self.submit(2, asks: false)
        self.group.settle()
        #expect(self.group.isAccepted(2) && self.group.messagesByEntry.last == [1, 2])
        try self.finishFirst(Self.fault)
        self.group.pass(.seconds(2))
        self.runAll()
        #expect(self.group.reply(to: 1) == [7] && self.counter == 8)
    }

    @Test("a call whose last attempt fails leaves no dead letter, and frees its key")
    func lastAttempt() throws {
        self.submit(1, key: 1)
        for _ in 1...2 {
            try self.finishFirst(Self.fault)
            self.group.pass(.seconds(2))
        }
        #expect(self.group.error(to: 1)?.code == .handlerFailed)
        #expect(self.group.nodes[0].replica.disk.range(PartitionKeys.deadLetters).isEmpty)
        self.submit(2, key: 1)
        self.runAll()
        #expect(self.group.reply(to: 2) == [7])
    }

    @Test("a call keeps its try when it is lost and stored, and gets a new one after a fault")
    func tries() throws {
        self.submit(1)
        try self.finishFirst(.brokenOff)
        self.group.settle()
        try self.finishFirst(Self.fault)
        self.group.pass(.seconds(2))
        #expect(self.group.runs.map(\.order.messageTry?.description) == ["0-0", "0-0", "0-1"])
    }

    @Test("a call that a worker has seen is never reported as not accepted", arguments: 0..<3)
    func seen(loss: Int) throws {
        self.submit(1, deadline: self.group.wall + 50)
        switch loss {
        case 0: self.group.elect(1)
        case 1:
            self.group.refusesProposals = true
            try self.finishFirst()
        default:
            self.group.wall += 60
            self.group.request(.hostGone(LeadGroup.host(0)))
        }
        self.group.settle()
        #expect(self.group.error(to: 1)?.accepted == .unknown && self.counter == 6)
    }

    @Test("the turns of a busy actor share an entry")
    func shared() {
        let entries = self.group.log.count
        for number: UInt64 in 1...20 { self.submit(number) }
        #expect(self.group.hosted.map(\.order.basis) == [.committed] + Array(repeating: .running, count: 19))
        // Reports that overtake each other change nothing.
        let ends = self.group.hosted.map { run in
            (run, self.group.handler(run.order, &self.group.hostStates[run.order.activation, default: [:]]))
        }
        for (run, end) in ends.reversed() { self.group.finish(run, end) }
        self.group.settle()
        #expect((1...20).allSatisfy { self.group.reply(to: $0) == [UInt8($0) + 6] })
        #expect(self.group.log.count - entries <= 2)
    }

    @Test("a fault discards the turns behind it, which keep their order and their attempts", arguments: [true, false])
    func discarded(asks: Bool) throws {
        for number: UInt64 in 1...4 { self.submit(number, asks: asks) }
        self.group.settle()
        let runs = self.group.hosted
        #expect(runs.count == 4)
        for (place, run) in runs.enumerated() { self.group.finish(run, place == 1 ? Self.fault : nil) }
        self.group.settle()
        #expect(self.counter == 7 && self.group.record(of: Self.actor)?.count == 3)
        #expect(self.group.record(of: Self.actor)?.trials.map(\.failures) == [1])
        self.group.pass(.seconds(2))
        self.runAll()
        #expect(self.group.ran == [1, 2, 3, 4, 2, 3, 4] && self.counter == 10)
    }

    @Test("a message that expires behind a slow turn has no effect")
    func expiresAhead() throws {
        self.submit(1)
        self.submit(2, deadline: self.group.wall + 500)
        self.group.pass(.seconds(1))
        for run in self.group.hosted { self.group.finish(run) }
        self.runAll()
        #expect(self.counter == 7 && self.group.error(to: 2)?.code == .deadlineExceeded)
    }

    @Test("an urgent message overtakes those that wait in the worker behind a slow turn")
    func urgent() throws {
        for number: UInt64 in 1...3 { self.submit(number) }
        self.submit(4, asks: false, priority: .high)
        self.submit(5, priority: .high)
        self.group.pass(.seconds(1))
        self.runAll()
        #expect(self.group.reply(to: 1) == [7] && self.group.reply(to: 5) == [9] && self.group.reply(to: 3) == [11])
    }

    @Test("a message without a method is stored first, and runs alone")
    func plain() {
        self.submit(1)
        self.group.call(2, to: Self.actor)
        self.submit(3)
        self.group.settle()
        #expect(self.group.ran == [1])
        self.group.finish(self.group.hosted[0])
        self.group.settle()
        #expect(self.group.hosted.map(\.order.isCommitted) == [true] && self.group.ran == [1, 2])
    }

    @Test("a read writes nothing, even where it has to activate the actor")
    func read() {
        self.group.elect(1)
        self.group.settle()
        let entries = self.group.log.count
        self.submit(1, "get")
        self.runAll()
        #expect(self.group.reply(to: 1) == [6] && self.group.log.count == entries)
    }

    @Test("a read waits for an acknowledged send that is retried, and not for later ones")
    func readBehindSend() throws {
        self.submit(1, asks: false)
        self.group.settle()
        try self.finishFirst(Self.fault)
        self.group.settle()
        self.submit(2, "get")
        self.submit(3, asks: false)
        self.runAll()
        #expect(self.group.reply(to: 2) == nil)
        self.group.pass(.seconds(2))
        self.runAll()
        #expect(self.group.reply(to: 2) == [7] && self.counter == 8)
    }

    @Test("a read's reply waits for the commit of what it saw, and for a confirmed leader")
    func readWaits() {
        self.submit(1)
        self.submit(2, "get")
        self.group.hasLease = false
        for run in self.group.hosted { self.group.finish(run) }
        self.group.confirm()
        #expect(self.group.reply(to: 2) == nil)
        self.group.settle()
        #expect(self.group.reply(to: 2) == [7])

        self.group.hasLease = true
        self.submit(3, "get")
        self.group.hasLease = false
        self.runAll()
        #expect(self.group.reply(to: 3) == nil)
        self.group.elect(1)
        #expect(self.group.error(to: 3)?.code == .unavailable)
    }

    @Test("a call that has changed nothing leaves the counts when its activation ends before the reply")
    func unchangedCallIsSettled() throws {
        self.submit(1)
        self.group.hasLease = false
        try self.finishFirst(.finished(TurnResult(keys: 1)))
        self.group.request(.restart(revisions: [0], endsActivations: true))
        self.group.hasLease = true
        self.submit(2)
        self.runAll()
        self.group.confirm()
        #expect(self.group.error(to: 1)?.accepted == .unknown && self.group.reply(to: 2) == [7])
        self.group.pass(.seconds(301))
        #expect(self.group.nodes[0].lead.isAtRest)
    }

    @Test("a writing method's call without a session is a read only if it was sent as one", arguments: [true, false])
    func outdatedRead(isSentAsRead: Bool) {
        let letter = self.group.letter(1, to: Self.actor, body: Array(#"{"$method":"add","args":{}}"#.utf8))
        let requester = Requester(node: nil, number: 1)
        self.group.request(.message(MessageRequest(requester: requester, letter: letter, isSentAsRead: isSentAsRead)))
        #expect(self.group.hosted.map(\.order.isRead) == [isSentAsRead])
    }

    @Test("a message that ends its host is not blamed on the uncommitted turn before it")
    func poisonAhead() throws {
        for number: UInt64 in 1...2 { self.submit(number, asks: false) }
        for boot: UInt64 in 1...8 {
            self.group.settle()
            // Message 2 ends the host as soon as it begins.
            if self.group.hosted.first?.order.envelope.message.id == id(1) { try self.finishFirst() }
            if self.group.hosted.isEmpty { self.group.settle() }
            self.group.request(.hostGone(LeadGroup.host(0, boot: boot)))
        }
        #expect(self.counter == 7 && self.group.nodes[0].replica.disk.range(PartitionKeys.deadLetters).count == 1)
    }

    @Test("a delayed read waits for its time")
    func delayedRead() {
        let body = Array(#"{"$method":"get","args":{}}"#.utf8)
        self.group.submit(self.group.letter(1, to: Self.actor, body: body, notBefore: self.group.wall + 1_000))
        self.runAll()
        #expect(self.group.ran.isEmpty)
        self.group.pass(.seconds(2))
        self.runAll()
        #expect(self.group.ran == [1] && self.group.reply(to: 1) != nil)
    }
}
