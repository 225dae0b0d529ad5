import MeshAPI
import MeshCore
import MeshMailboxes
import MeshPlacement
import MeshRuntime
import Synchronization
import Testing

@Suite("Extensions", .serialized) struct ExtensionTests {
    @Test("definitions of other kinds are kept apart from Actors, reach every member, and get no messages")
    func definitions() async throws {
        try await withExtendedNodes(3) { nodes, _, _ in
            let agent = try agentDefinition("nlp.my_summarizer", spec: [UInt8](repeating: 7, count: 128 << 10))
            let views = try await nodes[1].runtime.apply([agent, try definition("echo", "/{a}/{b}/{c}")])
            #expect(views.map { [$0.kind, $0.name] } == [["Agent", "nlp.my_summarizer"], ["Actor", "echo"]])
            let runtime = nodes[2].runtime
            try await eventually("it spreads") { runtime.definition(named: agent.name) == agent }
            #expect(runtime.definitions().map(\.name) == ["echo"])
            #expect(runtime.definitions(kind: "Agent").map(\.name) == ["nlp.my_summarizer"])
            #expect(runtime.definitions(ofKind: "Agent") == [agent])
            #expect(await code { try await nodes[0].ask(agent.path.description, "") }?.code == .notFound)
            try await runtime.delete(definition: agent.name)
            #expect(runtime.definitions(ofKind: "Agent").isEmpty)
        }
    }

    @Test("a turn that would make the state too large to load fails, and the actor goes on")
    func stateLimit() async throws {
        try await withExtendedNodes(1) { nodes, _, _ throws in
            for key in 1...16 { #expect(try await nodes[0].ask("/meshnode/note/a", "grow \(key)") == "\(key)") }
            let error = await code { try await nodes[0].ask("/meshnode/note/a", "grow 17") }
            #expect(error?.code == .handlerFailed && error?.message.contains("grew its state") == true)
            #expect(try await nodes[0].ask("/meshnode/note/a", "read") == "16")
        }
    }

    @Test("notices reach every node, and a turn's messages inherit its trace")
    func noticesAndTrace() async throws {
        try await withExtendedNodes(3) { nodes, extensions, _ in
            for number in 1...3 { try await nodes[0].ask("/meshnode/note/n", "notify \(number)") }
            try await eventually("each has its notice") {
                extensions.allSatisfy { $0.record.withLock { $0.notices } == ["/meshnode/note/n"] }
            }
            try await nodes[1].ask("/meshnode/note/n", "forward", trace: "00-ab-cd-01")
            try await eventually("the trace arrives") {
                extensions.flatMap { $0.record.withLock { $0.turns } }.map(\.trace) == ["00-ab-cd-01"]
            }
            let given = try #require(extensions.flatMap { $0.record.withLock { $0.definitions } }.first)
            #expect(given.handler == .named(kind: "job", spec: []))
            let view = await nodes[2].runtime.explain(path("/meshnode/job/a/forwarded"))
            #expect(view.definition == "meshnode/job" && view.candidates.count == 3)
        }
    }

    @Test("a request is answered, times out, or fails when the connection breaks; the service is cancelled then")
    func requests() async throws {
        try await withExtendedNodes(2) { nodes, extensions, mesh in
            let runtime = nodes[0].runtime
            for (node, service) in zip(nodes, extensions) {
                #expect(try await runtime.request([1, 2], of: "probe", on: node.id, timeout: .seconds(60)) == [2, 1])
                let missing = await code {
                    _ = try await runtime.request([1], of: "no", on: node.id, timeout: .seconds(60))
                }
                #expect(missing?.code == .notFound)
                let late = await code {
                    _ = try await runtime.request([], of: "probe", on: node.id, timeout: .milliseconds(50))
                }
                #expect(late?.code == .deadlineExceeded)
                try await eventually("the service is cancelled") { service.waitingRequests == 0 }
            }
            try await withThrowingTaskGroup(of: MeshError?.self) { polls in
                for _ in 0..<2_000 {
                    polls.addTask {
                        await code {
                            _ = try await runtime.request([], of: "probe", on: nodes[1].id, timeout: .seconds(3_600))
                        }
                    }
                }
                try await eventually("all wait") { extensions[1].waitingRequests == 2_000 }
                mesh.cut(nodes[0].id, nodes[1].id)
                for try await error in polls { #expect(error?.code == .unavailable) }
            }
            try await eventually("the polls are cancelled") { extensions[1].waitingRequests == 0 }
            mesh.fix()
        }
    }

    @Test("hosted kinds have their own limit, and a full pool evicts an idle activation")
    func pool() async throws {
        try await withExtendedNodes(1, activationsMax: 300) { nodes, extensions, _ in
            extensions[0].record.withLock { $0.mayFinish = false }
            for key in 0..<301 {
                _ = try await nodes[0].runtime.send(OutgoingMessage(path: path("/meshnode/job/\(key)"), body: []))
            }
            try await eventually("one has no room") {
                try await nodes[0].runtime.actors(prefix: "/meshnode/job").actors.contains { $0.state == "failed" }
            }
            try await eventually("the others run") { extensions[0].turnCount == 300 }
            _ = try await nodes[0].runtime.apply([try definition("echo", "/echo/{key}")])
            #expect(try await nodes[0].ask("/echo/a", "program") == "program")
            extensions[0].record.withLock { $0.mayFinish = true }
            try await eventually("the last one runs") { extensions[0].turnCount == 301 }
        }
    }

    @Test("a hosted turn restarts on another member when its host dies")
    func hostLost() async throws {
        try await withExtendedNodes(3) { nodes, extensions, _ in
            for added in extensions { added.record.withLock { $0.mayFinish = false } }
            _ = try await nodes[0].runtime.send(OutgoingMessage(path: path("/meshnode/job/a"), body: [1]))
            try await eventually("it runs") { extensions.contains { $0.turnCount == 1 } }
            let host = try #require(extensions.firstIndex { $0.turnCount == 1 })
            await nodes[host].kill()
            try await eventually("it runs elsewhere") { extensions.count { $0.turnCount == 1 } == 2 }
        }
    }

    @Test("a listing hides the actors of installed kinds unless it names them, and they use none of its limit")
    func listing() async throws {
        var configuration = RuntimeConfiguration.patient
        configuration.listingMax = 3
        try await withExtendedNodes(1, configuration: configuration) { nodes, _, _ in
            try await withThrowingDiscardingTaskGroup { group in
                for key in 0..<2_400 { group.addTask { try await nodes[0].ask("/meshnode/note/\(key)", "keep") } }
            }
            let visible = ["/meshnode/counter/a", "/meshnode/register/z"]
            try await nodes[0].ask(visible[0], #"{"add":1}"#)
            try await nodes[0].ask(visible[1], #"{"write":1}"#)
            #expect(try await nodes[0].runtime.actors(prefix: "").actors.map(\.path) == visible)
            let named = try await nodes[0].runtime.actors(prefix: "/meshnode/note").actors
            #expect(named.map(\.definition) == Array(repeating: "meshnode/note", count: 3))
        }
    }

    @Test("a node is draining while it is drained, and once it stops")
    func draining() async throws {
        try await withExtendedNodes(3) { nodes, _, _ in
            #expect(!nodes.contains { $0.runtime.isDraining })
            _ = try await nodes[0].runtime.drain(nodes[1].id, .begin(reason: ""))
            try await eventually("it knows") { nodes[1].runtime.isDraining }
            await nodes[2].stop()
            #expect(nodes[2].runtime.isDraining && !nodes[0].runtime.isDraining)
        }
    }

    @Test("the current formats wait for the last member of the previous release, which is refused from then on")
    func gate() async throws {
        try await withDirectory { directory in
            let mesh = TestMesh()
            let old = NodeID(high: 0, low: 2)
            mesh.setVersion(MeshVersion.previous, of: old)
            let second = try await TestNode(2, in: mesh, directory: directory)
            #expect(!second.runtime.knowsMesh && second.runtime.protocols == 13...14)
            let first = try await TestNode(1, in: mesh, directory: directory, begins: true)
            try await second.runtime.awaitMesh()
            _ = try await first.runtime.apply([try agentDefinition("a")])
            #expect(second.runtime.meshVersion == MeshVersion.previous && first.runtime.protocols == 13...14)
            let refusal = await code { try first.runtime.require(.currentFormats, for: "examples") }
            #expect(refusal?.code == .conflict && refusal?.message == "examples need every member at this release")
            mesh.setVersion(MeshVersion.current, of: old)
            try await eventually("both know") { [first, second].allSatisfy { $0.runtime.supports(.currentFormats) } }
            await second.stop()
            await first.stop()
            let again = try await TestNode(2, in: mesh, directory: directory)
            #expect(again.runtime.protocols == 14...14 && again.runtime.definition(named: "agent/a") != nil)
            await again.stop()
        }
    }
}
