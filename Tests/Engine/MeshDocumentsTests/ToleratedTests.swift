import MeshAPI
import MeshDocuments
import Testing

@Suite struct ToleratedTests {
    struct Part: Decodable {
        init(from decoder: any Decoder) throws {
            let fields = try FieldReader(decoder)
            _ = try fields.requiredChoice("type", among: ["a"], unsupported: ["b"])
            _ = try fields.integer("size", in: 1...2)
        }
    }

    struct File: Decodable {
        var parts: [Tolerated<Part>]

        init(from decoder: any Decoder) throws {
            let fields = try FieldReader(decoder)
            _ = try fields.has("apiVersion")
            try fields.ignoreUnsupported("extra")
            try fields.refuseUnsupported("program")
            self.parts = try fields.optional("parts") ?? []
        }
    }

    private func document(_ fields: String, version: String = "astromesh/v1") throws -> Document {
        try DocumentParser.parse(Array("{apiVersion: \(version), \(fields)}".utf8))[0].document
    }

    @Test(
        "what is a warning in an Astromesh file is an error in ours",
        arguments: [
            ("extra: 1", "extra is not supported, and is ignored"),
            ("prats: [], parts: []", "prats is not supported, and is ignored"),
            ("program: x", "program is not supported in this version, so every run will fail"),
            ("parts: [{type: b, x: 1}]", "parts[0].type 'b' is not supported in this version, so parts[0] is left out"),
        ])
    func warnings(fields: String, expected: String) throws {
        let (theirs, ours) = (try self.document(fields), try self.document(fields, version: "meshnode/v1"))
        _ = try theirs.decode(Tolerated<File>.self)
        #expect(theirs.warnings(decoding: Tolerated<File>.self) == [expected])
        #expect(throws: DocumentError.self) { try ours.decode(Tolerated<File>.self) }
    }

    @Test("a near miss of an absent field still decodes, and is a fault")
    func nearMiss() throws {
        let document = try self.document("prats: []")
        #expect(try document.decode(File.self).parts.isEmpty)
        #expect(document.faults(decoding: File.self).map(\.hint) == ["did you mean 'parts'?"])
    }

    @Test("an unsupported value is an error when it is needed")
    func needed() throws {
        let parts = try self.document("parts: [{type: a}, {type: b}]").decode(File.self).parts
        #expect(parts[0].value != nil)
        #expect(#expect(throws: AgentError.self) { try parts[1].get() }?.code == "unsupported")
    }

    @Test("mistakes and literal keys stay errors", arguments: ["{type: a, size: 3}", "{type: b, x: {api_key: k}}"])
    func mistakes(part: String) throws {
        let document = try self.document("parts: [\(part)]")
        #expect(throws: DocumentError.self) { try document.decode(Tolerated<File>.self) }
    }
}
