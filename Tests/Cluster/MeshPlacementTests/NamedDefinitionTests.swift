import MeshCore
import MeshMailboxes
import MeshPlacement
import Testing

@Suite("Named definitions")
struct NamedDefinitionTests {
    private static func definition(
        _ key: String = "agent/nlp.My_summarizer", path: String = "/meshnode/agent/a",
        handler: ActorDefinition.Handler = .named(kind: "Agent", spec: [0, 255])
    ) throws -> ActorDefinition {
        ActorDefinition(name: key, path: try PathPattern(path), handler: handler, source: "kind: Agent")
    }

    @Test("a definition and its deletion come back as they were written")
    func codec() throws {
        let plain = try Self.definition()
        var withSection = plain
        withSection.retry = .standard
        for definition in [plain, withSection, nil] {
            let applied = AppliedDefinition(
                name: plain.name, version: 3, origin: NodeID(high: 1, low: 2), definition: definition)
            var writer = WireWriter()
            writer.write(applied)
            let bytes = writer.bytes
            var reader = WireReader(bytes.raw)
            let read = try reader.appliedDefinition()
            try reader.end()
            #expect(read == applied)
        }
    }

    @Test("no path resolves to a definition with a prefixed key")
    func notRouted() throws {
        var table = DefinitionTable()
        _ = try table.apply([try Self.definition()], origin: NodeID(high: 1, low: 2))
        #expect(table.resolve(try ActorPath("/meshnode/agent/a")) == nil && table.entries.count == 1)
    }

    @Test(
        "a malformed key is refused",
        arguments: [
            "agent/", "/a", "agent/.a", "agent/a/b", "agent/ä", "Agent/a", "agent/" + String(repeating: "a", count: 64),
        ])
    func badKey(key: String) throws {
        let definition = try Self.definition(key)
        #expect(throws: MeshError.self) { try definition.validate() }
    }

    @Test("a prefixed key, a reserved path and a named handler go together, and the spec has a limit")
    func badCombination() throws {
        let oversized = [UInt8](repeating: 0, count: ActorDefinition.specBytesMax + 1)
        for definition in [
            try Self.definition(path: "/agents/a"), try Self.definition("plain"),
            try Self.definition(handler: .exec(.init(command: ["cat"]))),
            try Self.definition(handler: .named(kind: "", spec: [])),
            try Self.definition(handler: .named(kind: "Agent", spec: oversized)),
        ] {
            #expect(throws: MeshError.self) { try definition.validate() }
        }
    }
}
