import MeshActors
import Testing

@Suite struct ActorLifecycleTests {
    @Test("children are found by path and stop before their parent") func tree() async throws {
        try await withSystem { system in
            let journal = Journal()
            let parent = try await system.spawn("p") {
                Probe(journal: journal, onStart: { try await $0.spawn("c") { Probe(journal: journal) } })
            }
            let child = try system.actor(at: "/s/p/c", as: Probe.self)
            #expect(try system.actor(at: "p/c") == child)
            _ = try await parent.ask { context in
                #expect(context.children == ["c"] && context.parent == nil)
                _ = try await context.child("c", as: Probe.self).ask {
                    #expect($0.parent == "/s/p" && $0.sender == "/s/p")
                }
            }
            await expect(.wrongType) { try system.actor(at: "p", as: Counter.self) }
            for path in ["", "/", "/s", "/sp", "/t/p", "p/x"] {
                await expect(.notFound) { try system.actor(at: path, as: Probe.self) }
            }
            await parent.stop()
            #expect(journal.all == ["started /s/p", "started /s/p/c", "stopped /s/p/c", "stopped /s/p"])
        }
    }

    @Test("a name must be valid and free") func names() async throws {
        try await withSystem { system in
            let first = try await system.spawn("a") { Probe() }
            await expect(.duplicateName) { try await system.spawn("a") { Probe() } }
            for name in ["", "a/b", "$1"] {
                await expect(.invalidArgument) { try await system.spawn(name) { Probe() } }
            }
            await first.stop()
            await expect(.startFailed) { try await system.spawn("a") { Probe(onStart: { _ in throw Boom() }) } }
            #expect(try await system.spawn("a") { Probe() } != first)
            await system.shutdown()
            await expect(.stopped) { try await system.spawn("b") { Probe() } }
        }
    }

    @Test("a stop rejects queued asks and turns tells into dead letters") func stop() async throws {
        try await withSystem(.init(deadLetterLimit: 1)) { system in
            let gate = Gate()
            var letters = system.deadLetters.stream().makeAsyncIterator()
            let actor = try await system.spawn("a") { Probe() }
            try await actor.hold(gate)
            try await actor.tell { _ in }
            let queued = actor.askStream { _ in }
            async let stopped: Void = actor.stop()
            await expect(.stopped) { for try await _ in queued {} }
            #expect(await letters.next()?.reason == .stopped)
            gate.open()
            await stopped
            await expect(.stopped) { try await actor.count() }
            await expect(.stopped) { try await actor.tell { _ in } }
            #expect(system.deadLetters.recent.count == 1)
        }
    }

    @Test("a stop and a restart take effect within a batch of messages") func batch() async throws {
        try await withSystem(.init(supervision: .oneForOne())) { system in
            let (gate, journal) = (Gate(), Journal())
            let actor = try await system.spawn("a") { Probe(journal: journal) }
            try await actor.hold(gate)
            try await actor.tell { _ in throw Boom() }
            try await actor.tell { _ in journal.add("handled") }
            try await actor.tell { $0.stop() }
            for _ in 0..<100 { try await actor.tell { _ in journal.add("too late") } }
            gate.open()
            try await actor.waitUntilStopped()
            #expect(journal.all.suffix(4) == ["restarted /s/a", "started /s/a", "handled", "stopped /s/a"])
            #expect(system.deadLetters.recent.count == 100)
        }
    }

    @Test("a start or a turn that does not end is canceled") func deadlines() async throws {
        try await withSystem(.init(startTimeout: .milliseconds(5))) { system in
            await expect(.timeout) { try await system.spawn { Probe(onStart: { _ in try await Gate().wait() }) } }
        }
        try await withSystem(.init(stopTimeout: .milliseconds(5))) { system in
            let journal = Journal()
            let actor = try await system.spawn("a") { Probe(journal: journal) }
            try await actor.hold(Gate())
            await actor.stop()
            try await eventually { journal.all.last == "stopped /s/a" }
        }
    }

    @Test("stop policies end an actor") func policies() async throws {
        try await withSystem { system in
            let once = try await system.spawn { Probe(stopPolicy: .oneTime) }
            await once.fail()
            #expect(try await once.count() == 2)
            #expect(!once.isAlive)
            let until = try await system.spawn { Counter(stopPolicy: .after(0)) }
            #expect(try await [until.ask(5), until.ask(0)] == [5, 5])
            #expect(!until.isAlive)
            try await system.spawn { Counter(stopPolicy: .afterIdle(.milliseconds(5))) }.waitUntilStopped()
        }
    }

    @Test("running the system as a service stops its actors at the end") func service() async throws {
        try await withSystem { system in
            let actor = try await system.spawn { Counter() }
            let service = Task { try await system.run() }
            service.cancel()
            try await service.value
            #expect(!actor.isAlive)
        }
    }
}

@Suite struct ActorSupervisionTests {
    /// Spawns `p` with the children `a` and `b`.
    private func family(_ system: ActorSystem, _ supervision: Supervision, journal: Journal = Journal()) async throws
        -> (a: ActorRef<Probe>, b: ActorRef<Probe>)
    {
        try await system.spawn("p") {
            Probe(
                supervision: supervision,
                onStart: { for name in ["a", "b"] { try await $0.spawn(name) { Probe(journal: journal) } } })
        }
        return (try system.actor(at: "p/a"), try system.actor(at: "p/b"))
    }

    @Test("one-for-one restarts the failed child until its budget is used up") func oneForOne() async throws {
        try await withSystem { system in
            let journal = Journal()
            let (a, b) = try await self.family(system, .oneForOne(maxRestarts: 1), journal: journal)
            #expect(try await b.count() == 1)
            await a.fail()
            #expect(try await [a.count(), b.count()] == [1, 2])
            #expect(journal.all.dropFirst(2) == ["stopped /s/p/a", "restarted /s/p/a", "started /s/p/a"])
            await a.fail()
            try await a.waitUntilStopped()
            #expect(b.isAlive)
        }
    }

    @Test("restarts outside the window do not count") func window() async throws {
        try await withSystem { system in
            let (a, _) = try await self.family(system, .oneForOne(maxRestarts: 1, within: .zero))
            for _ in 0..<5 { await a.fail() }
            #expect(try await a.count() == 1)
        }
    }

    @Test("all-for-one restarts and stops the siblings too") func allForOne() async throws {
        try await withSystem { system in
            let (a, b) = try await self.family(system, .allForOne(maxRestarts: 1))
            #expect(try await b.count() == 1)
            await a.fail()
            #expect(try await [a.count(), b.count()] == [1, 1])
            await b.fail()
            for child in [a, b] { try await child.waitUntilStopped() }
        }
    }

    @Test("resume keeps the instance, and stop ends it") func resumeAndStop() async throws {
        try await withSystem { system in
            let (a, b) = try await self.family(system, .oneForOne { $0 is Boom ? .resume : .stop })
            await a.fail()
            #expect(try await a.count() == 2)
            try await b.tell { _ in throw CancellationError() }
            try await b.waitUntilStopped()
        }
    }

    @Test("escalate fails the parent, whose restart replaces its children") func escalate() async throws {
        try await withSystem(.init(supervision: .oneForOne())) { system in
            let (a, b) = try await self.family(system, .oneForOne { _ in .escalate })
            await a.fail()
            for child in [a, b] { try await child.waitUntilStopped() }
            try await eventually { (try? await system.actor(at: "p/b", as: Probe.self).count()) == 1 }
        }
    }

    @Test("a top-level actor resumes, and stops after ten failures in a row") func topLevel() async throws {
        try await withSystem { system in
            let actor = try await system.spawn { Probe() }
            for _ in 0..<9 { await actor.fail() }
            #expect(try await actor.count() == 10)
            for _ in 0..<10 { await actor.fail() }
            try await actor.waitUntilStopped()
        }
    }
}
