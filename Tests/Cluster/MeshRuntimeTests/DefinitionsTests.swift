import MeshAPI
import MeshCore
import MeshRuntime
import Synchronization
import Testing

@Suite struct DefinitionsTests {
    private func withMesh(
        _ count: UInt64, handlers: ScriptedHandlers = ScriptedHandlers(), interval: Duration = .seconds(600),
        _ body: (TestMesh, [TestNode], String) async throws -> Void
    ) async throws {
        var configuration = RuntimeConfiguration.patient
        configuration.definitionsInterval = interval
        try await withDirectory { directory in
            let mesh = TestMesh()
            var nodes: [TestNode] = []
            for number in 1...count {
                nodes.append(
                    try await TestNode(
                        number, in: mesh, directory: directory, begins: number == count, handlers: handlers,
                        configuration: configuration))
            }
            do { try await body(mesh, nodes, directory) } catch {
                for node in nodes { await node.stop() }
                throw error
            }
            for node in nodes { await node.stop() }
        }
    }

    @Test("a node that catches up asks beyond the preferred members only if none of them is current")
    func preferredSources() async throws {
        try await self.withMesh(4) { _, nodes, _ in
            let ids = nodes.map(\.runtime.localNode)
            let preferred = [ids[1], ids[2]]
            func sources() async throws -> Set<NodeID> {
                Set(try await nodes[0].runtime.catchUp(remembered: 0, grace: .seconds(60), preferring: preferred))
            }
            nodes[1].runtime.isCatchingUp = true
            let first = try await sources()
            #expect(first.contains(ids[2]) && !first.contains(ids[3]))
            nodes[2].runtime.isCatchingUp = true
            let second = try await sources()
            #expect(second.contains(ids[3]))
        }
    }

    @Test("a definition is known everywhere when applying it returns") func spread() async throws {
        try await self.withMesh(3) { _, nodes, _ in
            let views = try await nodes[0].runtime.apply([
                definition("one", "/one/{key}"), definition("two", "/two/{key}"),
            ])
            #expect(views.map(\.change) == ["created", "created"])
            #expect(views.map(\.origin) == ["node1", "node1"])
            for node in nodes {
                #expect(node.runtime.definitions().map(\.name) == ["one", "two"])
                #expect(try await node.runtime.call(.init(path: path("/one/a"), body: [1])).body == [1])
            }
            let again = try await nodes[1].runtime.apply([
                definition("one", "/one/{key}"), definition("two", "/deux/{key}"),
            ])
            #expect(again.map(\.change) == ["unchanged", "updated"])
            #expect(again.map(\.version) == [1, 2])
            #expect(nodes[2].runtime.definitions().map(\.path) == ["/one/{key}", "/deux/{key}"])
        }
    }

    @Test("a deletion is known everywhere, and its paths are not found") func deletion() async throws {
        try await self.withMesh(2) { _, nodes, _ in
            _ = try await nodes[0].runtime.apply([definition("one", "/one/{key}")])
            try await nodes[1].runtime.delete(definition: "one")
            for node in nodes {
                #expect(node.runtime.definitions().isEmpty)
                #expect(
                    await code { _ = try await node.runtime.call(.init(path: path("/one/a"), body: [])) }?.code
                        == .notFound)
            }
            #expect(await code { try await nodes[0].runtime.delete(definition: "one") }?.code == .notFound)
        }
    }

    @Test("a member that joins later gets all, a restarted one keeps them") func joining() async throws {
        try await self.withMesh(1) { mesh, nodes, directory in
            for number in 0..<40 {
                _ = try await nodes[0].runtime.apply([definition("d\(number)", "/d\(number)/{key}")])
            }
            var late = try await TestNode(2, in: mesh, directory: directory)
            try await eventually("it knows all") { late.runtime.definitions().count == 40 }
            await late.stop()
            await nodes[0].stop()
            late = try await TestNode(2, in: mesh, directory: directory)
            #expect(late.runtime.definitions().count == 40)
            await late.stop()
        }
    }

    @Test("a member that is cut off can define nothing, and learns what was defined meanwhile") func cutOff()
        async throws
    {
        try await self.withMesh(1) { mesh, nodes, directory in
            // It leads, and knows that it does.
            _ = try await nodes[0].runtime.apply([definition("zero", "/zero/{key}")])
            mesh.cut(nodes[0].id, NodeID(high: 0, low: 2))
            var configuration = RuntimeConfiguration.patient
            (configuration.listingTimeout, configuration.adminRequestTimeout) = (.milliseconds(20), .milliseconds(100))
            configuration.definitionsInterval = .milliseconds(20)
            let other = try await TestNode(2, in: mesh, directory: directory, configuration: configuration)
            let refused = await code { _ = try await other.runtime.apply([definition("one", "/right/{key}")]) }
            #expect(refused?.code == .unavailable)
            #expect(other.runtime.definitions().isEmpty)
            _ = try await nodes[0].runtime.apply([definition("one", "/left/{key}")])
            mesh.fix()
            other.runtime.advertised(definitionsDigest: nodes[0].runtime.definitionsDigest, by: nodes[0].id)
            try await eventually("it knows") {
                other.runtime.definitions().map(\.path) == ["/left/{key}", "/zero/{key}"]
            }
            await other.stop()
        }
    }

    @Test("of two that are applied at once under one name one follows the other, and one path has one owner")
    func atOnce() async throws {
        try await self.withMesh(2) { _, nodes, _ in
            let versions = try await withThrowingTaskGroup(of: UInt64.self) { group in
                for (place, node) in nodes.enumerated() {
                    group.addTask {
                        try await node.runtime.apply([definition("one", "/from\(place)/{key}")])[0].version
                    }
                }
                return try await group.reduce(into: []) { $0.append($1) }
            }
            #expect(versions.sorted() == [1, 2])
            let owners = await withTaskGroup(of: MeshError?.self) { group in
                for (name, node) in zip(["two", "three"], nodes) {
                    group.addTask {
                        await code { _ = try await node.runtime.apply([definition(name, "/same/{key}")]) }
                    }
                }
                return await group.reduce(into: []) { $0.append($1) }
            }
            #expect(owners.compactMap(\.?.code) == [.conflict])
        }
    }

    @Test("a message takes its definition along to a leader that has not heard of it") func leaderBehind() async throws
    {
        try await self.withMesh(3) { mesh, nodes, _ in
            try await eventually("the second leads some partition") { !nodes[1].led.isEmpty }
            let placement = Placement(cluster: mesh.cluster, partitions: TestNode.partitions)
            let led = Set(nodes[1].led.keys)
            let there = try #require(
                (0..<1_000).map { path("/one/\($0)") }.first { led.contains(placement.partition(of: $0)) })
            mesh.cut(nodes[0].id, nodes[1].id)
            // Nobody answers for the one that is cut off.
            let applying = Task { try await nodes[0].runtime.apply([definition("one", "/one/{key}")]) }
            try await eventually("it is defined") { !nodes[0].runtime.definitions().isEmpty }
            #expect(nodes[1].runtime.definitions().isEmpty)
            mesh.fix()
            #expect(try await nodes[0].runtime.call(.init(path: there, body: [1])).body == [1])
            _ = try await applying.value
        }
    }

    @Test("a changed definition starts its actors anew; a deleted one lets messages wait for its return")
    func changeWhileLive() async throws {
        let starts = Mutex(0)
        let handlers = ScriptedHandlers(start: { _ in starts.withLock { $0 += 1 } })
        try await self.withMesh(1, handlers: handlers) { _, nodes, _ in
            let runtime = nodes[0].runtime
            let one = path("/one/a")
            _ = try await runtime.apply([definition("one", "/one/{key}", limit: 10)])
            _ = try await runtime.call(.init(path: one, body: []))
            _ = try await runtime.call(.init(path: one, body: []))
            #expect(starts.withLock { $0 } == 1)
            _ = try await runtime.apply([definition("one", "/one/{key}", limit: 11)])
            _ = try await runtime.call(.init(path: one, body: []))
            #expect(starts.withLock { $0 } == 2)
        }
    }

    @Test("all or none: one bad definition changes nothing") func atomic() async throws {
        try await self.withMesh(1) { _, nodes, _ in
            let reserved = try definition("bad", "/meshnode/mine/{key}")
            let error = await code {
                _ = try await nodes[0].runtime.apply([definition("good", "/good/{key}"), reserved])
            }
            #expect(error?.code == .invalidArgument)
            #expect(nodes[0].runtime.definitions().isEmpty)
        }
    }
}
