import MeshAPI
import MeshCore
import MeshRuns
import Testing

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshStore
@testable import MeshWorkspaces

@Suite struct SnapshotTests {
    private static let store = "store"

    private static var settings: AgentSettings {
        var settings = TestMesh.settings
        settings.chunks = ChunkActor(grace: .zero)
        return settings
    }

    private static func tell(_ command: SnapshotActor.Command, _ actors: ActorClient) async throws {
        _ = try await actors.call(SystemPath.snapshots(Self.store), command, as: Ignored.self)
    }

    private static func files(of manifest: Manifest, _ actors: ActorClient) async throws -> [String: [UInt8]] {
        var files: [String: [UInt8]] = [:]
        for (path, entry) in manifest.entries() where !entry.isDirectory {
            files[path.text] = try await PackReader(actors).read(entry)
        }
        return files
    }

    @Test("what is held stays readable, and nothing remains without a holder", arguments: 0..<8 as Range<UInt64>)
    func holders(seed: UInt64) async throws {
        try await TestMesh.with([], seed: seed, settings: Self.settings) { _, mesh in
            var (random, actors) = (RandomSource(seed: seed), ActorClient(mesh: mesh))
            var held: [(holder: String, manifest: Manifest, files: [String: [UInt8]])] = []
            for number in 0..<30 {
                // A fork or a rewind continues an older snapshot.
                let base = held.randomElement(using: &random)
                let draft = SnapshotDraft(base?.manifest ?? Manifest(emptyIn: Self.store), using: actors)
                var files = base?.files ?? [:]
                let name = "d/\(Int.random(in: 0..<5, using: &random))"
                let size = [1, 70_000, 600_000].randomElement(using: &random) ?? 0
                files[name] = (files[name]?.prefix(size) ?? []) + [UInt8](repeating: UInt8(number), count: size)
                try await draft.write(files[name] ?? [], to: try #require(WorkPath(name)), mode: 0o644)
                let manifest = try await draft.save()
                try await Self.tell(.hold(holder: "h\(number)", packs: manifest.packs.sorted()), actors)
                held.append(("h\(number)", manifest, files))
                while held.count > 1, Bool.random(using: &random) {
                    let gone = held.remove(at: Int.random(in: held.indices, using: &random))
                    try await Self.tell(.release(holder: gone.holder), actors)
                }
                try await Self.tell(.sweep, actors)
                for each in held {
                    #expect(try await actors.keeps(each.manifest.packs.sorted(), in: Self.store))
                    #expect(try await Self.files(of: each.manifest, actors) == each.files)
                }
            }
            for each in held { try await Self.tell(.release(holder: each.holder), actors) }
            try await eventually { mesh.memory.contents.actors.keys.allSatisfy { $0.segments[1] != "blob" } }
            #expect(try await mesh.settledActors("snapshots").isEmpty)
        }
    }

    @Test("a snapshot of many small steps moves into fewer packs")
    func compaction() async throws {
        try await TestMesh.with([]) { _, mesh in
            let actors = ActorClient(mesh: mesh)
            var (entries, expected) = ([WorkPath: FileEntry](), [String: [UInt8]]())
            for number in 0..<2_100 {
                let (writer, bytes) = (PackWriter(actors), Array("file \(number)".utf8))
                let piece = try await writer.add(bytes, digest: contentDigest(of: bytes))
                try await writer.flush()
                entries[try #require(WorkPath("f\(number)"))] = FileEntry(.file([piece]), mode: 0o644)
                expected["f\(number)"] = bytes
            }
            let draft = SnapshotDraft(Manifest(emptyIn: Self.store), using: actors)
            for (path, entry) in entries { draft.set(path, to: entry) }
            #expect(try await draft.save().packs.count > 2_100)
            draft.remove(WorkPath("f0"))
            expected["f0"] = nil
            let manifest = try await draft.save()
            #expect(manifest.packs.count < 1_100)
            #expect(try await Self.files(of: manifest, actors) == expected)
        }
    }

    @Test("the stored form of a manifest stays the same")
    func format() throws {
        let path = try #require(WorkPath("src/é.py"))
        let line = "src/é.py\tf\t755\t12\tab-1:3:4:cd"
        let entry = FileEntry(.file([Piece(pack: "ab-1", offset: 3, size: 4, digest: "cd")]), mode: 0o755, modified: 12)
        #expect(entry.line(at: path) == line)
        #expect(try FileEntry.parse(line: line[...].utf8).entry == entry)
        #expect(Manifest.bucket(of: path) == 25)
        #expect(contentDigest(of: Array("abc".utf8)) == "cf4ab791c62b8d2b2109c90275287816")
    }
}
