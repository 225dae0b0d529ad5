import MeshCore
import MeshMailboxes
import Testing

@Suite("Frames between leaders and hosts") struct HostFrameTests {
    private static let id = ActivationID(term: 3, number: 4)
    private static let partition = Partition(index: 200)

    private static func order(state: [StorageEntry]? = nil, messageTry: MessageTry? = nil) -> TurnOrder {
        TurnOrder(
            activation: Self.id, path: path("/a/b"), number: 2,
            envelope: Envelope(Message(id: MessageID(high: 1, low: 2), sender: "me", body: [1, 2]), kind: .ask),
            version: 7, isEphemeral: false, isCommitted: true, state: state, limit: .seconds(40), messageTry: messageTry
        )
    }

    private static let result = TurnResult(
        reply: [1], changes: [StateChange(key: [1], value: [2]), StateChange(key: [3], value: nil)], keys: 4,
        letters: [Letter(path("/c"), Envelope(Message(id: MessageID(high: 5, low: 6), body: [9])))],
        timers: [.set(name: "t", due: 5, schedule: "", body: [1]), .cancel(name: "u")], events: [[7]])

    private static let frames: [HostFrame] = {
        let host = Host(node: NodeID(high: 1, low: 2), boot: 3)
        let error = MeshError(.handlerFailed, "no", hint: "so", accepted: .yes)
        return [
            .place(PlacementQuery(id: Self.id, path: path("/a"))),
            .place(PlacementQuery(id: Self.id, path: path("/a"), holder: host)),
            .state(Self.id, path("/a"), [StorageEntry(key: [1], value: [2, 3]), StorageEntry(key: [4], value: [])]),
            .run(Self.order(), keys: nil), .run(Self.order(), keys: 2), .check(Self.id, path("/a"), order: 9),
            .run(Self.order(messageTry: MessageTry(offset: MailboxOffset(.low, 5), errors: 2)), keys: nil),
            .release(Self.id, path("/a")), .starting(Self.id, path("/a")),
            .placed(Self.id, path("/a"), .at(host, because: "n1 is dead")),
            .placed(Self.id, path("/a"), .nowhere(missing: "room")),
            .placed(Self.id, path("/a"), .unstartable("not there")),
            .placed(Self.id, path("/a"), .queued(reason: "room")), .vacancy(Self.id, path("/a")),
            .report(TurnReport(Self.id, number: 2, .finished(Self.result))),
            .report(TurnReport(Self.id, number: 2, .failed(.crashed, error))),
            .report(TurnReport(Self.id, number: 2, .wantsCommit)), .report(TurnReport(Self.id, number: 2, .notBegun)),
            .report(TurnReport(Self.id, number: 2, .brokenOff)),
            .renewed(Self.id),
            .read(Self.id, order: 2, TurnRead(number: 1, .row(table: "t", key: [1]))),
            .read(Self.id, order: 2, TurnRead(number: 2, .rows(table: "t", RowKey.all(isReversed: true), limit: 5))),
            .read(Self.id, order: 2, TurnRead(number: 3, .timers(TimerID.allNamed))),
            .page(Self.id, path("/a"), .init(number: 3, entries: [StorageEntry(key: [1], value: [2])], isCut: true)),
            .missing(Self.id, order: 2), .disowned(Self.id), .waiting(Self.id, reason: "a backlog"),
        ]
    }()

    @Test("come out as they went in", arguments: frames) func roundTrip(_ frame: HostFrame) throws {
        let (partition, decoded) = try HostFrame.decode(frame.encoded(of: Self.partition))
        #expect(partition == Self.partition && decoded == frame)
    }

    @Test("are refused wherever they are cut off", arguments: frames) func cut(_ frame: HostFrame) {
        let bytes = frame.encoded(of: Self.partition)
        for count in 0..<bytes.count {
            #expect(throws: WireError.self) { try HostFrame.decode(Array(bytes.prefix(count))) }
        }
        #expect(throws: WireError.self) { try HostFrame.decode(bytes + [0]) }
    }

    @Test("bring a large state ahead of its order, in frames that fit") func largeState() throws {
        let state = (0..<20).map { StorageEntry(key: [$0], value: Array(repeating: $0, count: 300_000)) }
        let frames = HostFrame.frames(for: Self.order(state: state))
        var brought: [StorageEntry] = []
        for frame in frames.dropLast() {
            #expect(frame.encoded(of: Self.partition).count <= PeerFrame.bytesMax)
            guard case .state(Self.id, _, let entries) = frame else {
                Issue.record("\(frame)")
                continue
            }
            brought += entries
        }
        #expect(brought == state && frames.last == .run(Self.order(), keys: 20))
        #expect(HostFrame.frames(for: Self.order()) == [.run(Self.order(), keys: nil)])
        #expect(HostFrame.frames(for: Self.order(state: [])) == [.run(Self.order(), keys: 0)])
    }

    @Test("a result that no frame takes is the failure of its turn") func largeResult() {
        var result = Self.result
        result.reply = Array(repeating: 0, count: 1 << 20)
        result.changes = [StateChange(key: [1], value: Array(repeating: 0, count: 1 << 20))]
        #expect(Self.refusal(of: result)?.code == .handlerFailed)
        result.changes = []
        #expect(Self.refusal(of: result) == nil)
        result.reply.append(0)
        #expect(Self.refusal(of: result) != nil)
        #expect(Self.refusal(of: Self.result) == nil)
        // Nobody could read these, though they fit.
        let large = Message(id: MessageID(high: 5, low: 6), body: Array(repeating: 9, count: Message.bodyBytesMax + 1))
        #expect(Self.refusal(of: TurnResult(letters: [Letter(path("/a"), Envelope(large))])) != nil)
        #expect(Self.refusal(of: TurnResult(changes: [StateChange(key: [97], value: large.body)])) != nil)
        #expect(Self.refusal(of: TurnResult(changes: [StateChange(key: large.body, value: nil)])) != nil)
    }

    @Test("a row and a time zone wait for the version gate") func gate() throws {
        let row = StateChange(table: "t", key: RowKey([.integer(1)]), value: [1])
        let zoned = ZonedCron(try Cron(parsing: "@daily"), zone: "Europe/Berlin", offset: 3_600)
        let timer = TimerChange.set(name: "t", due: 1, schedule: zoned.text, body: [])
        for result in [TurnResult(changes: [row]), TurnResult(timers: [timer])] {
            #expect(Self.refusal(of: result) == nil)
            #expect(Self.refusal(of: result, isGateOpen: false) == .awaitsUpgrade)
        }
        #expect(ZonedCron(zoned.text) == zoned)
    }

    @Test("the void events of a life's last turn count towards no limit") func lastTurn() {
        let kept = StateChange(ActorEvent(json: [1], isKept: true), keeping: 1)
        let unkept = StateChange(ActorEvent(json: [2], isKept: false), keeping: 1)
        var result = TurnResult(changes: Array(repeating: kept, count: Turn.changesMax) + [unkept])
        result.endLife()
        #expect(result.changes == [unkept, LifeChange.end.change])
    }

    private static func refusal(of result: TurnResult, isGateOpen: Bool = true) -> MeshError? {
        result.complaint(
            at: path("/a"), for: Self.order().envelope, isRead: false, limits: LeadLimits(), isGateOpen: isGateOpen)
            ?? result.excess(at: path("/a"))
    }

    @Test("what stands beside the bytes of many letters counts, too") func manyLetters() throws {
        let far = path("/" + Array(repeating: String(repeating: "x", count: 60), count: 8).joined(separator: "/"))
        let message = Message(id: MessageID(high: 5, low: 6), body: Array(repeating: 9, count: 700))
        var result = TurnResult(
            reply: Array(repeating: 0, count: 1 << 20),
            letters: Array(
                repeating: Letter(far, Envelope(message, reference: String(repeating: "r", count: 255))), count: 1_000))
        #expect(result.excess(at: path("/a"))?.code == .handlerFailed)
        result.reply = []
        #expect(result.excess(at: path("/a")) == nil)
        let report = HostFrame.report(TurnReport(Self.id, number: 1, .finished(result)))
        #expect(report.encoded(of: Self.partition).count + PeerFrame.headerBytes <= PeerFrame.bytesMax)
    }
}
