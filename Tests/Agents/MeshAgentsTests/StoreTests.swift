import MeshAPI
import MeshCore
import MeshPlacement
import Synchronization
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshStore

/// An in-memory mesh that can lose the answers to writes.
private final class LossyMesh: MeshClient {
    let memory = InMemoryMesh(node: NodeID(high: 1, low: 1), name: "alpha") { _ in nil }
    /// Runs after the next write was applied, whose answer is then lost.
    let afterNextWrite = Mutex<(@Sendable () async throws -> Void)?>(nil)

    var localNode: NodeID { self.memory.localNode }
    var members: [NodeID] { self.memory.members }
    var isDraining: Bool { false }
    func name(of node: NodeID) -> String { "alpha" }
    var meshVersion: UInt16 { self.memory.meshVersion }
    func leads(actor path: ActorPath) -> Bool { true }
    func awaitMesh() {}
    func definition(named name: String) -> ActorDefinition? { nil }
    func definitions(ofKind kind: String) -> [ActorDefinition] { [] }

    func request(_ body: [UInt8], of service: String, on node: NodeID, timeout: Duration) async throws -> [UInt8] {
        try await self.memory.request(body, of: service, on: node, timeout: timeout)
    }

    func call(_ message: OutgoingMessage) async throws -> MessageReply {
        let reply = try await self.memory.call(message)
        guard message.body.starts(with: #"{"write""#.utf8), let meanwhile = self.afterNextWrite.withLock({ $0.take() })
        else { return reply }
        try await meanwhile()
        throw MeshError(.unavailable, "the answer was lost", accepted: .unknown)
    }

    func count(_ kind: SystemPath) -> Int { self.memory.contents.actors.keys.count { $0.segments[1] == kind.rawValue } }
}

private func withStore(
    chunks: ChunkActor = ChunkActor(grace: .zero), _ body: (Store, LossyMesh) async throws -> Void
) async throws {
    let mesh = LossyMesh()
    let store = Store(mesh: mesh)
    var installed = store.meshExtension
    installed.handlers.append(chunks.kind)
    try await mesh.memory.running(installed) { try await body(store, mesh) }
}

extension Store {
    @discardableResult
    fileprivate func put(
        _ key: String, _ value: String, in space: Space = .kv, _ options: WriteOptions = WriteOptions()
    ) async throws -> Int {
        var rest = Array(value.utf8)[...]
        return try await self.put(key, in: space, options) {
            defer { rest = rest.dropFirst(200_000) }
            return rest.isEmpty ? nil : Array(rest.prefix(200_000))
        }
    }

    fileprivate func text(_ key: String, in space: Space = .kv) async throws -> String {
        var bytes: [UInt8] = []
        let entry = try await self.get(key, in: space)
        for index in 0... {
            guard let piece = try await self.piece(index, of: entry) else { break }
            bytes += piece
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    fileprivate func keys(_ filter: KeyFilter, limit: Int) async throws -> [String] {
        var (keys, next) = ([String](), String?(""))
        while let first = next {
            let page = try await self.list(filter, in: .kv, from: first, limit: limit)
            #expect(page.entries.count <= limit)
            keys += page.entries.map(\.key)
            next = page.next
        }
        return keys
    }
}

private func code(of body: () async throws -> Void) async -> MeshError.Code? {
    do { try await body() } catch { return (error as? MeshError)?.code }
    return nil
}

struct StoreTests {
    @Test("a conditional write needs the current revision, which grows across a deletion")
    func revisions() async throws {
        try await withStore { store, _ async throws in
            let first = try await store.put("plan", "a", .init(revision: 0))
            #expect(await code { try await store.put("plan", "b", .init(revision: 0)) } == .conflict)
            let second = try await store.put("plan", "", .init(revision: first))
            #expect(await code { try await store.delete("plan", in: .kv, .init(revision: first)) } == .conflict)
            #expect(try await store.text("plan") == "")
            #expect(await code { _ = try await store.get("plan", in: .artifacts) } == .notFound)
            try await store.delete("plan", in: .kv)
            #expect(await code { _ = try await store.get("plan", in: .kv) } == .notFound)
            #expect(try await store.put("plan", "c", .init(revision: 0)) > second)
            for key in ["", "a.*", "a\nb", String(repeating: "k", count: 513)] {
                #expect(await code { try await store.put(key, "x") } == .invalidArgument)
            }
        }
    }

    @Test("more keys than one actor holds are listed in order, also by a node that knows no ranges")
    func manyKeys() async throws {
        try await withStore { store, mesh async throws in
            var random = RandomSource(seed: 1)
            let keys = (0..<1_100).map { "job.\(padded($0, to: 4)).\($0 % 2 == 0 ? "even" : "odd")" }
            for key in keys.shuffled(using: &random) + ["jobs", "a"] { try await store.put(key, key) }
            #expect(mesh.count(.range) > 1)
            let other = Store(mesh: mesh)
            #expect(try await other.text(keys[1_099]) == keys[1_099])
            #expect(try await other.keys(KeyFilter(prefix: "job."), limit: 333) == keys)
            let odd = try await other.keys(KeyFilter(pattern: NamePattern("*.*.odd")), limit: 1_000)
            #expect(odd == keys.filter { $0.hasSuffix("odd") })
        }
    }

    @Test("a write whose answer was lost is not applied again, even after its key has moved to a new range")
    func lostAnswer() async throws {
        try await withStore { store, mesh async throws in
            mesh.afterNextWrite.withLock {
                $0 = {
                    try await store.put("z", "newer")
                    for index in 0..<80 { try await store.put("k\(index)", String(repeating: "x", count: 8_000)) }
                }
            }
            #expect(try await store.put("z", "older") == 1)
            #expect(mesh.count(.range) == 2)
            #expect(try await store.text("z") == "newer")
        }
    }

    @Test("a repeat gets the first try's revision, and is refused if it is older than the receipts")
    func repeats() async throws {
        try await withStore { store, _ async throws in
            let revision = try await store.put("a", "1", .init(revision: 0, idempotencyKey: "x"))
            #expect(
                try await store.put("a", "1", .init(revision: 0, idempotencyKey: "x", age: .seconds(1))) == revision)
            #expect(try await store.put("a", "2", .init(idempotencyKey: "y", age: .seconds(1))) == revision + 1)
            let late = Store.WriteOptions(idempotencyKey: "z", age: .seconds(700))
            #expect(await code { try await store.put("a", "3", late) } == .deadlineExceeded)
            #expect(try await store.text("a") == "2")
        }
    }

    @Test("a blob goes with its owner, and one that was refused does not stay")
    func blobs() async throws {
        try await withStore { store, mesh async throws in
            let large = String(repeating: "0123456", count: 160_000)
            try await store.put("model", large, in: .artifacts)
            #expect(try await store.text("model", in: .artifacts) == large)
            #expect(await code { try await store.put("model", large) } == .tooLarge)
            #expect(await code { try await store.put("model", large, in: .artifacts, .init(revision: 0)) } == .conflict)
            try await eventually { mesh.count(.blob) == 3 }
            try await store.put("model", String(repeating: "x", count: Blob.chunkBytes), in: .artifacts)
            try await eventually { mesh.count(.blob) == 1 }
            try await store.delete("model", in: .artifacts)
            try await eventually { mesh.count(.blob) == 0 }
        }
    }

    @Test("dropping a volume removes all its ranges and blobs")
    func droppedVolume() async throws {
        try await withStore { store, mesh in
            let volume = Volume("one", in: store)
            for number in 0..<200 {
                let size = number.isMultiple(of: 50) ? StoredBytes.inlineBytesMax + 1 : StoredBytes.inlineBytesMax
                var content: [UInt8]? = [UInt8](repeating: 7, count: size)
                _ = try await volume.put("\(number)", by: "test", Store.WriteOptions(), size: size) { content.take() }
            }
            try await eventually { !mesh.memory.contents.isBusy }
            #expect(mesh.count(.range) > 2 && mesh.count(.blob) == 4)
            let first = RangeActor.path(of: "volume-one", from: "")
            _ = try await ActorClient(mesh: mesh).send(JSON.encode(RangeActor.Command.drop), to: first)
            try await eventually { mesh.count(.range) == 0 && mesh.count(.blob) == 0 }
        }
    }

    @Test("only a blob that nobody has claimed expires")
    func expiry() async throws {
        try await withStore(chunks: ChunkActor(unclaimedLife: .seconds(2), grace: .zero)) { store, mesh in
            try await store.put("kept", String(repeating: "x", count: 9_000))
            _ = try await ActorClient(mesh: mesh).writeBlob([UInt8](repeating: 7, count: Blob.chunkBytes + 1))
            try await eventually { mesh.count(.blob) == 1 }
            #expect(try await store.text("kept").count == 9_000)
        }
    }

    @Test("a watcher gets the current entries and then each change, and ends when it has fallen behind")
    func watch() async throws {
        try await withStore { store, mesh async throws in
            try await store.put("plan.a", "0")
            try await eventually { !mesh.memory.contents.isBusy }
            var seen: [String] = []
            try await store.watch(KeyFilter(pattern: NamePattern("plan.*"))) { event in
                switch event {
                case .ready:
                    seen.append("ready")
                    for key in ["plan.a", "plan.a.b", "plan.b", "plan.b"] { try await store.put(key, "1") }
                    try await store.delete("plan.a", in: .kv)
                case .entries(let entries):
                    seen += entries.map { "\($0.key) \($0.isDeleted ? "deleted" : String($0.revision))" }
                    guard entries.last?.isDeleted == true else { return }
                    for _ in 0...1_000 { try await store.put("other", "1") }
                    try await eventually { !mesh.memory.contents.isBusy }
                }
            }
            #expect(seen == ["plan.a 1", "ready", "plan.a 2", "plan.b 4", "plan.b 5", "plan.a deleted"])
        }
    }

    @Test(
        "wildcards match whole tokens",
        arguments: [
            ("a.*", "a.b", true), ("a.*", "a.b.c", false), ("a.>", "a.b.c", true), ("a.>", "a", false),
            ("*.b", "a.b", true), ("a*", "ab", false), (">", "a", true), ("a.b", "a.b", true),
        ])
    func wildcards(pattern: String, name: String, matches: Bool) throws {
        #expect(try NamePattern(pattern).matches(name) == matches)
    }

    @Test("one member of a queue group gets a message, and a slow subscriber is told what it lost")
    func subjects() async throws {
        let mesh = LossyMesh()
        let subjects = Subjects(mesh: mesh, bufferBytesMax: 1)
        let seen = Recorder<String>()
        try await mesh.memory.running(MeshExtension(services: [subjects])) {
            try await withThrowingTaskGroup(of: Void.self) { tasks in
                for _ in 0..<2 {
                    tasks.addTask {
                        try await subjects.subscribe(to: NamePattern("a.*"), group: "g") {
                            if case .ready = $0 { seen.add("ready") } else { seen.add("group") }
                        }
                    }
                }
                try await eventually { seen.all.count == 2 }
                tasks.addTask {
                    try await subjects.subscribe(to: NamePattern("a.>")) { delivery in
                        switch delivery {
                        case .ready:
                            for name in ["a.b", "a.b.c", "a.b.d", "b"] { try await subjects.publish(name, [49]) }
                        case .messages(let messages): seen.add(String(decoding: messages[0], as: UTF8.self))
                        case .dropped(let count): seen.add("dropped \(count)")
                        case .missed: seen.add("missed")
                        }
                    }
                }
                try await eventually { seen.all.count >= 5 }
                tasks.cancelAll()
            }
        }
        let message = #"{"headers":{},"subject":"a.b","text":"1"}"#
        #expect(seen.all.sorted() == ["dropped 2", "group", "ready", "ready", message])
    }
}
