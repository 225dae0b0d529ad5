import MeshAPI
import MeshCore
import MeshMailboxes
import MeshPlacement
import MeshRaft
import MeshWorkers
import Synchronization
import Testing

/// The host of one activation of `/rooms/a`.
private final class Room: TurnHost {
    enum Event: Equatable {
        case started, gone, ended
        case finished(UInt64, changes: [String])
        case failed(UInt64, TurnFailure)
    }

    static let contract =
        #"{"name":"room","path":"/rooms/{key}","methods":[{"name":"add"},{"name":"get","readonly":true}]}"#

    private let events = Mutex<[Event]>([])
    private let runner = Mutex<(any TurnRunner)?>(nil)

    init(on hub: WorkerHub) async throws {
        let runner = try hub.runners.runner(for: ActorPath("/rooms/a"), definition: Self.definition, host: self)
        self.runner.withLock { $0 = runner }
        runner.advance()
        try #require(try await self.next() == .started)
    }

    static var definition: ActorDefinition {
        get throws {
            var spec = WorkerActorSpec(name: "room", worker: nil)
            let contract = try JSON.decode(ActorContract.self, from: Self.contract.utf8)
            (spec.contract, spec.versions) = (contract, ActorVersions())
            spec.versions?.add(contract)
            var definition = ActorDefinition(
                name: "room", path: try PathPattern("/rooms/{key}"),
                handler: .named(kind: WorkerActorSpec.kind, spec: JSON.encode(spec)), source: "")
            definition.retry = contract.retryPolicy
            return definition
        }
    }

    func started() { self.note(.started) }
    func waits(because reason: String?) {}
    func read(_ read: TurnRead) { Issue.record("no turn of these tests reads") }
    func gone() { self.note(.gone) }
    func ended(_ error: HandlerStartError?) { self.note(.ended) }

    func finished(
        _ order: TurnOrder, _ outcome: Result<TurnAnswer, TurnFailure>, state: inout ActorState, after time: Duration
    ) {
        guard case .failure(let failure) = outcome else {
            let keys = state.takeChanges().map { String(decoding: $0.key, as: UTF8.self) }
            return self.note(.finished(order.number, changes: keys))
        }
        self.note(.failed(order.number, failure))
    }

    private func note(_ event: Event) { self.events.withLock { $0.append(event) } }

    func next() async throws -> Event {
        try await WorkerHubTests.eventually { self.events.withLock { !$0.isEmpty } }
        return self.events.withLock { $0.removeFirst() }
    }

    /// The outcome of the next turn that fails.
    func failure() async throws -> TurnFailure {
        while true { if case .failed(_, let failure) = try await self.next() { return failure } }
    }

    func command(_ command: TurnCommand) {
        let runner = self.runner.withLock { $0 }
        runner?.add(command)
        runner?.advance()
    }

    /// Orders an early call, whose message has the order's number as its id. The first one brings the state, and so
    /// does a new leader's, which names the version that it has found.
    func call(_ number: UInt64, _ method: String = "add", key: Fingerprint? = nil, found: UInt64? = nil) throws {
        let body = Array(#"{"$method":"\#(method)","args":{}}"#.utf8)
        let message = Message(id: MessageID(high: 0, low: number), body: body, idempotency: key)
        var order = TurnOrder(
            activation: ActivationID(term: 1, number: 1), path: try ActorPath("/rooms/a"), number: number,
            envelope: Envelope(message, kind: .ask), version: found ?? 0, isEphemeral: method == "get",
            isCommitted: false,
            state: nil, limit: .seconds(30))
        order.isRead = method == "get"
        let state = ActorState([Array("n".utf8): Array("[1,\n2]".utf8)])
        self.command(.run(order, number == 1 || found != nil ? state : nil))
    }
}

extension WorkerHub {
    fileprivate var runners: any TurnRunners {
        guard case .relayed(let runners, _) = self.meshExtension.handlers[0].execution else {
            preconditionFailure("the actors of workers have runners")
        }
        return runners
    }
}

extension FakeWorker {
    fileprivate static func ofRooms(
        _ instance: String = "w", on hub: WorkerHub, knownTo other: WorkerHub? = nil, adding field: String = ""
    ) async throws -> FakeWorker {
        let worker = FakeWorker(on: hub)
        let actor = Room.contract.dropLast() + field + "}"
        try await worker.say(#"{"type":"hello","protocol":1,"instance":"\#(instance)","actors":[\#(actor)]}"#)
        try #require(try await worker.next()?["type"] == "welcome")
        for hub in [hub, other ?? hub] {
            try await WorkerHubTests.eventually {
                hub.workers.contains { $0.instance == instance && !$0.actors.isEmpty }
            }
        }
        return worker
    }

    fileprivate func turn() async throws -> JSONValue {
        var frame = try #require(try await self.next())
        if frame["type"] == "activate" { frame = try #require(try await self.next()) }
        try #require(frame["type"] == "turn")
        return frame
    }

    fileprivate func answer(_ turn: JSONValue, _ inner: String = "", _ outer: String = "") async throws {
        let answer = #"{"id":\#(turn["message"]?["id"]?.json ?? "")\#(inner)}"#
        try await self.say(#"{"type":"answer","id":\#(turn["id"]?.json ?? ""),"answer":\#(answer)\#(outer)}"#)
    }
}

@Suite("Actors in workers", .timeLimit(.minutes(1)))
struct WorkerActorsTests {
    @Test("turns go ahead without the state, and finish in order", arguments: [false, true])
    func ahead(isPiped: Bool) async throws {
        try await Nodes.with { near, far async throws in
            let worker = try await FakeWorker.ofRooms(on: isPiped ? far : near, knownTo: near)
            let room = try await Room(on: near)
            try room.call(1)
            try await worker.answer(worker.turn())
            #expect(try await room.next() == .finished(1, changes: []))
            // A turn is held back while the choice of the worker is due, which happens twice a second.
            var (number, wentAhead) = (2 as UInt64, false)
            while !wentAhead {
                try room.call(number)
                try room.call(number + 1)
                let first = try await worker.turn()
                try await worker.answer(first, "", #","set":{"n":3}"#)
                let second = try await worker.turn()
                try await worker.answer(second, "", #","delete":["n"]"#)
                #expect(first["ahead"] == nil && first["state"] == nil && second["state"] == nil)
                #expect(try await room.next() == .finished(number, changes: ["n"]))
                #expect(try await room.next() == .finished(number + 1, changes: ["n"]))
                (number, wentAhead) = (number + 2, second["ahead"] == true)
            }
            room.command(.end)
            #expect(try await room.next() == .ended)
            #expect(try await worker.next()?["type"] == "stop")
        }
    }

    @Test("an actor starts again if a new leader lacks its first write", arguments: [false, true])
    func takeover(isLost: Bool) async throws {
        try await Nodes.with { hub, _ async throws in
            let worker = try await FakeWorker.ofRooms(on: hub)
            let room = try await Room(on: hub)
            try room.call(1)
            let first = try await worker.turn()
            try await worker.answer(first, #","timers":[{"name":"t","after_ms":1}]"#)
            #expect(try await room.next() == .finished(1, changes: []))
            try room.call(2, found: isLost ? 0 : 1)
            if isLost { #expect(try await worker.next()?["type"] == "stop") }
            let second = try await worker.turn()
            #expect((second["id"] != first["id"]) == isLost)
            #expect((second["state"] != nil) == isLost)
            try await worker.answer(second)
            #expect(try await room.next() == .finished(2, changes: []))
        }
    }

    @Test("a keyed call has the id of its key, and its stored id as the seed of its runs")
    func visibleID() async throws {
        try await Nodes.with { hub, _ async throws in
            let worker = try await FakeWorker.ofRooms(on: hub)
            let room = try await Room(on: hub)
            try room.call(1, key: Fingerprint(high: 7, low: 8))
            let turn = try await worker.turn()
            #expect(turn["message"]?["id"]?.string == MessageID(high: 7, low: 8).description)
            #expect(turn["run_seed"]?.string == MessageID(high: 0, low: 1).description)
            #expect(turn["state"]?.json == #"{"n":[1,2]}"# && turn["try"] == nil)
            try await worker.answer(turn)
            #expect(try await room.next() == .finished(1, changes: []))
        }
    }

    @Test(
        "a read may only migrate",
        arguments: [
            ("", "", true), ("", #","set":{"$version":"2","n":1}"#, true), ("", #","set":{"n":1}"#, false),
            ("", #","delete":["n"]"#, false), (#","send":[{"to":"/a"}]"#, "", false),
            (#","timers":[{"name":"t","after_ms":1}]"#, "", false), (#","start":[{"agent":"a"}]"#, "", false),
        ])
    func reads(inner: String, outer: String, isValid: Bool) async throws {
        try await Nodes.with { hub, _ async throws in
            let worker = try await FakeWorker.ofRooms(on: hub)
            let room = try await Room(on: hub)
            try room.call(1, "get")
            try await worker.answer(worker.turn(), inner, outer)
            if isValid {
                #expect(try await room.next() == .finished(1, changes: outer.isEmpty ? [] : ["$version", "n"]))
            } else {
                #expect(try await room.failure().invalidResult?.contains("read-only method") == true)
            }
        }
    }

    @Test("a worker's death is charged to a turn only if the worker had no other", arguments: [1, 2] as [UInt64])
    func death(turns: UInt64) async throws {
        try await Nodes.with { hub, _ async throws in
            let worker = try await FakeWorker.ofRooms(on: hub)
            let rooms = try await [Room(on: hub), Room(on: hub)]
            for _ in rooms { _ = try await worker.next() }
            for room in rooms.prefix(Int(turns)) {
                try room.call(1)
                _ = try await worker.turn()
            }
            worker.disconnect()
            #expect(try await rooms[0].failure() == (turns == 1 ? .crashed("its worker disconnected") : .interrupted))
        }
    }

    @Test("a read runs again if its worker dies, even if it was the worker's only turn")
    func deathInRead() async throws {
        try await Nodes.with { hub, _ async throws in
            let worker = try await FakeWorker.ofRooms(on: hub)
            let room = try await Room(on: hub)
            try room.call(1, "get")
            _ = try await worker.turn()
            worker.disconnect()
            #expect(try await room.failure() == .interrupted)
        }
    }

    @Test("a turn that takes too long fails, and its worker is told to stop")
    func timeout() async throws {
        try await Nodes.with { hub, _ async throws in
            let worker = try await FakeWorker.ofRooms(on: hub, adding: #","timeout_ms":30"#)
            let room = try await Room(on: hub)
            try room.call(1)
            _ = try await worker.turn()
            let failure = try await room.failure()
            #expect(
                failure
                    == .crashed("its turn took longer than its timeout of \(Duration.milliseconds(30))", as: .timeout))
            #expect(try await worker.next()?["type"] == "stop")
        }
    }

    @Test("an actor is placed beside its worker, and ends when a newer version is on another node")
    func placement() async throws {
        try await Nodes.with { near, far async throws in
            let old = try await FakeWorker.ofRooms("old", on: near, knownTo: far, adding: #","version":"1""#)
            #expect(try near.runners.preferredHost(for: Room.definition) == nil)
            #expect(try far.runners.preferredHost(for: Room.definition) == NodeID(high: 0, low: 1))
            let room = try await Room(on: near)
            try room.call(1)
            try await old.answer(old.turn())
            #expect(try await room.next() == .finished(1, changes: []))

            _ = try await FakeWorker.ofRooms("new", on: far, knownTo: near, adding: #","version":"2""#)
            #expect(try near.runners.preferredHost(for: Room.definition) == NodeID(high: 0, low: 2))
            // The choice of the worker lasts half a second.
            try await Task.sleep(for: .milliseconds(500))
            try room.call(2)
            #expect(try await room.failure() == .gone("its worker is on another node"))
        }
    }
}
