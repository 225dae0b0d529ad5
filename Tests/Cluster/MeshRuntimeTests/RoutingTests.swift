import MeshAPI
import MeshCore
import MeshRuntime
import Synchronization
import Testing

/// Three nodes; the mesh begins on the third, which leads everything at first.
private func withThree(
    handlers: ScriptedHandlers = ScriptedHandlers(), configuration: RuntimeConfiguration = .patient,
    limit: Int = 100, _ body: (TestMesh, [TestNode]) async throws -> Void
) async throws {
    try await withDirectory { directory in
        let mesh = TestMesh()
        var nodes: [TestNode] = []
        for number in 1...3 as ClosedRange<UInt64> {
            nodes.append(
                try await TestNode(
                    number, in: mesh, directory: directory, begins: number == 3, handlers: handlers,
                    configuration: configuration))
        }
        _ = try await nodes[0].runtime.apply([definition("work", "/jobs/{key}", limit: limit)])
        do { try await body(mesh, nodes) } catch {
            for node in nodes { await node.stop() }
            throw error
        }
        for node in nodes { await node.stop() }
    }
}

@Suite struct RoutingTests {
    @Test("any node reaches the one actor of a path") func anyNode() async throws {
        try await withThree { _, nodes in
            for round in 0..<4 {
                for (index, node) in nodes.enumerated() {
                    for key in 0..<8 {
                        let reply = try await node.runtime.call(
                            .init(path: path("/meshnode/counter/\(key)"), body: Array("{\"add\":1}".utf8)))
                        #expect(text(reply.body) == "{\"value\":\(round * 3 + index + 1)}")
                    }
                }
            }
            let listing = try await nodes[0].runtime.actors(prefix: "/meshnode/counter/")
            #expect(listing.actors.map(\.path) == (0..<8).map { "/meshnode/counter/\($0)" })
            #expect(listing.missing.isEmpty)
        }
    }

    @Test("a sent message waits at its leader when the receipt comes") func send() async throws {
        let gate = Gate()
        try await withThree(
            handlers: ScriptedHandlers { message, _ in
                await gate.pass()
                return message.body
            }
        ) { _, nodes in
            let receipt = try await nodes[0].runtime.send(.init(path: path("/jobs/a"), body: [1]))
            #expect(receipt.path == "/jobs/a")
            #expect(nodes.map(\.runtime.load.depth).reduce(0, +) == 1)
            gate.open()
        }
    }

    @Test("the error of the leader comes back with its code, hint and retry-after") func full() async throws {
        let gate = Gate()
        try await withThree(
            handlers: ScriptedHandlers { message, _ in
                await gate.pass()
                return message.body
            }, limit: 2
        ) { _, nodes in
            for _ in 0..<2 { _ = try await nodes[0].runtime.send(.init(path: path("/jobs/a"), body: [])) }
            let error = await code { _ = try await nodes[0].runtime.send(.init(path: path("/jobs/a"), body: [])) }
            #expect(error?.code == .overloaded)
            #expect(error?.retryAfter == .seconds(1))
            #expect(error?.accepted == .no)
            gate.open()
            try await eventually("there is room again") {
                await code { _ = try await nodes[0].runtime.send(.init(path: path("/jobs/a"), body: [])) } == nil
            }
        }
    }

    @Test("a call whose connection breaks is answered when there is one again, and has run once") func disconnected()
        async throws
    {
        let gate = Gate()
        let runs = Mutex(0)
        try await withThree(
            handlers: ScriptedHandlers { message, _ in
                runs.withLock { $0 += 1 }
                await gate.pass()
                return message.body
            }
        ) { mesh, nodes in
            async let reply = nodes[0].runtime.call(.init(path: path("/jobs/a"), body: [1]))
            try await eventually("its turn has begun") { runs.withLock { $0 } == 1 }
            mesh.cut(nodes[0].id, nodes[2].id)
            gate.open()
            mesh.fix()
            #expect(try await reply.body == [1])
            #expect(runs.withLock { $0 } == 1)
        }
    }

    @Test("a call past its deadline says whether the message was accepted") func deadline() async throws {
        let gate = Gate()
        try await withThree(
            handlers: ScriptedHandlers { message, _ in
                await gate.pass()
                return message.body
            }
        ) { mesh, nodes in
            for index in [0, 2] {
                try await withWaitLimit(from: .milliseconds(300)) { timeout in
                    let error = await code {
                        _ = try await nodes[index].runtime.call(
                            .init(path: path("/jobs/a"), body: [], timeout: timeout))
                    }
                    #expect(error?.code == .deadlineExceeded)
                    // Unknown, if the leader's disk was slower than the deadline.
                    return error?.accepted == .yes
                }
            }
            gate.open()
        }
    }

    @Test("a listing names the members that do not answer") func missing() async throws {
        try await withWaitLimit(from: .milliseconds(100)) { waitLimit in
            var configuration = RuntimeConfiguration.patient
            configuration.listingTimeout = waitLimit
            var missing: [String] = []
            try await withThree(configuration: configuration) { mesh, nodes in
                _ = try await nodes[0].runtime.send(.init(path: path("/meshnode/counter/x"), body: []))
                mesh.cut(nodes[0].id, nodes[1].id)
                missing = try await nodes[0].runtime.actors(prefix: "/").missing
            }
            #expect(missing.contains("node2"))
            // The third may be slower than the time it is given.
            return missing == ["node2"]
        }
    }

    @Test("an ephemeral message is run once", arguments: [0, 1, 2])
    func ephemeral(_ sender: Int) async throws {
        let gate = Gate()
        let count = Mutex(0)
        try await withThree(
            handlers: ScriptedHandlers { message, _ in
                await gate.pass()
                count.withLock { $0 += 1 }
                return message.body
            }
        ) { _, nodes in
            // Only the leader's memory has the message, so it is lost if the partition gets another leader.
            try await haveSpreadLeaders(nodes)
            _ = try await nodes[sender].runtime.send(.init(path: path("/jobs/a"), body: [1], delivery: .ephemeral))
            gate.open()
            let reply = try await nodes[sender].runtime.call(
                .init(path: path("/jobs/a"), body: [2], delivery: .ephemeral))
            #expect(reply.body == [2])
            #expect(count.withLock { $0 } == 2)
        }
    }

    @Test("messages of one sender arrive in the order they were sent") func order() async throws {
        let seen = Mutex<[UInt8]>([])
        try await withThree(
            handlers: ScriptedHandlers { message, _ in
                seen.withLock { $0.append(message.body[0]) }
                return []
            }, limit: 1000
        ) { _, nodes in
            for number in 0..<200 as Range<UInt8> {
                _ = try await nodes[0].runtime.send(.init(path: path("/jobs/a"), body: [number], sender: "s"))
            }
            try await eventually("all are processed") { seen.withLock { $0.count } == 200 }
            #expect(seen.withLock { $0 } == Array(0..<200))
        }
    }

    @Test("what is too large or malformed is refused before it leaves") func limits() async throws {
        try await withNode { node in
            let echo = path("/meshnode/echo/a")
            let runtime = node.runtime
            let cases: [(OutgoingMessage, MeshError.Code)] = [
                (.init(path: echo, body: Array(repeating: 0, count: Message.bodyBytesMax + 1)), .tooLarge),
                (.init(path: echo, body: [], sender: String(repeating: "x", count: 513)), .invalidArgument),
                (.init(path: echo, body: [], idempotencyKey: ""), .invalidArgument),
                (.init(path: echo, body: [], idempotencyKey: String(repeating: "x", count: 256)), .invalidArgument),
                (.init(path: echo, body: [], delivery: .ephemeral, idempotencyKey: "k"), .invalidArgument),
                (.init(path: echo, body: [], timeout: .zero), .deadlineExceeded),
            ]
            for (message, expected) in cases {
                #expect(await code { _ = try await runtime.call(message) }?.code == expected)
            }
            let largest = Array(repeating: UInt8(7), count: Message.bodyBytesMax)
            let reply = try await runtime.call(.init(path: echo, body: largest))
            #expect(reply.body == largest)
        }
    }

    @Test("frames that do not parse are dropped, and the next one is read") func malformed() async throws {
        try await withThree { mesh, nodes in
            for kind in PeerFrame.Kind.allCases {
                for body in [[], [0], [1], [2, 0xff, 0xff], Array(repeating: 0xff, count: 300)] as [[UInt8]] {
                    nodes[2].runtime.received(PeerFrame(kind: kind, correlation: 7, body: body), from: nodes[0].id)
                }
            }
            let reply = try await nodes[0].runtime.call(.init(path: path("/jobs/a"), body: [5]))
            #expect(reply.body == [5])
        }
    }

    @Test("every frame with any byte changed or cut off is survived") func damaged() async throws {
        try await withThree { mesh, nodes in
            let runtime = nodes[0].runtime
            _ = try await runtime.call(.init(path: path("/jobs/a"), body: [1], sender: "s", idempotencyKey: "k"))
            _ = await code { _ = try await runtime.send(.init(path: path("/jobs/b"), body: [], timeout: .seconds(9))) }
            _ = try await runtime.actors(prefix: "/work")
            try await runtime.delete(definition: "work")
            _ = try await runtime.apply([definition("work", "/jobs/{key}")])
            // What consensus says is believed: a member that lies about its log is not survived by any mesh.
            let kinds: Set<PeerFrame.Kind> = [.definitions, .partition, .query, .answer]
            let frames = mesh.delivered.filter { kinds.contains($0.kind) }
            #expect(Set(frames.map(\.kind)) == kinds)
            for frame in frames {
                for index in frame.body.indices {
                    var damaged = frame
                    damaged.body[index] ^= 0x41
                    nodes[2].runtime.received(damaged, from: nodes[1].id)
                    damaged.body = Array(frame.body.prefix(index))
                    nodes[2].runtime.received(damaged, from: nodes[1].id)
                }
            }
            let reply = try await nodes[0].runtime.call(.init(path: path("/meshnode/echo/a"), body: [5]))
            #expect(reply.body == [5])
        }
    }

    @Test("a cancelled call ends at once") func cancelled() async throws {
        let gate = Gate()
        try await withThree(
            handlers: ScriptedHandlers { message, _ in
                await gate.pass()
                return message.body
            }
        ) { _, nodes in
            let runtime = nodes[0].runtime
            let call = Task { try await runtime.call(.init(path: path("/jobs/a"), body: [])) }
            try await eventually("the message arrived") { nodes.contains { $0.runtime.load.depth == 1 } }
            call.cancel()
            await #expect(throws: CancellationError.self) { try await call.value }
            gate.open()
        }
    }
}
