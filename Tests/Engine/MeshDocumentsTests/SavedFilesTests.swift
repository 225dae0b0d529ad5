import MeshAPI
import Testing

@testable import MeshDocuments

@Suite("Files as people save them")
struct SavedFilesTests {
    private func json(_ bytes: [UInt8]) throws -> [JSONValue] {
        try DocumentParser.parse(bytes).map { try $0.document.json(path: [], texts: []) }
    }

    private func json(_ text: String) throws -> [JSONValue] { try self.json(Array(text.utf8)) }

    @Test("every encoding and line ending gives the same document", arguments: ["\n", "\r\n", "\r"], ["", "\u{FEFF}"])
    func encodings(newline: String, mark: String) throws {
        let text = mark + ["a: é👋", "---", "b: |", "  c", ""].joined(separator: newline)
        let little = text.utf16.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }
        let big = text.utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
        for bytes in [Array(text.utf8)] + (mark.isEmpty ? [] : [little, big]) {
            #expect(try self.json(bytes) == [["a": "é👋"], ["b": "c\n"]])
        }
    }

    @Test("UTF-16 that arrives in pieces is cut between characters")
    func pieces() throws {
        let encoding = try TextEncoding(named: "UTF-16LE")
        var (pending, text): ([UInt8], [UInt8]) = ([], [])
        for byte in "a👋b".utf16.flatMap({ [UInt8($0 & 0xFF), UInt8($0 >> 8)] }) {
            pending.append(byte)
            text += try encoding.takeUTF8(from: &pending, isLossy: false)
        }
        #expect(text == Array("a👋b".utf8))
    }

    @Test("a file in a legacy encoding is refused with its line")
    func latin1() {
        let error = #expect(throws: DocumentError.self) { try self.json(Array("a: 1\nb: ".utf8) + [0xE9]) }
        #expect(error?.message == "line 2 is not UTF-8")
    }

    @Test("JSON is read as JSON")
    func plainJSON() throws {
        let text = "{\t\"a\"\n:[\"\\ud83d\\udc4b\u{7F}\u{2028}\\\"\", 1.5, true, null, {}], \"<<\": \"1\"}"
        #expect(try self.json(text) == [["a": ["👋\u{7F}\u{2028}\"", 1.5, true, .null, [:]], "<<": "1"]])
        for wrong in [#"{"a":1,"a":2}"#, #"["\ud83d"]"#] {
            #expect(throws: DocumentError.self) { try self.json(wrong) }
        }
    }

    @Test("merge keys merge, and own keys win")
    func merges() throws {
        let text = "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nc: {x: 3, <<: [*a, *b]}\n"
        #expect(try self.json(text).first?["c"] == ["x": 3, "y": 1, "z": 2])
        #expect(throws: DocumentError.self) { try self.json("<<: 1") }
        // yq writes the tag.
        let repeated = "a: &a {x: 1}\nb: &b {x: 2, y: 2}\nc:\n  !!merge <<: *a\n  <<: *b\n"
        #expect(try self.json(repeated).first?["c"] == ["x": 1, "y": 2])
    }

    @Test("documents end at either marker, and a block scalar keeps its last line break")
    func markers() throws {
        let text = "a: |\n  x\n---\nb: !!str null\n...\nc: 1\n...\n%YAML 1.2\n---\nd: 2\n"
        #expect(try self.json(text) == [["a": "x\n"], ["b": "null"], ["c": 1], ["d": 2]])
    }

    @Test("a tag is refused, not dropped", arguments: ["a: [prog, !important x]", "a: !ENV HOME", "a: !x {b: 1}"])
    func tags(text: String) {
        let error = #expect(throws: DocumentError.self) { try self.json(text) }
        #expect(error?.hint.contains("quotes") == true)
    }

    @Test(
        "sizes have Kubernetes' spellings",
        arguments: [
            ("64Mi", 64 << 20), ("1.5GiB", 3 << 29), ("1G", 1_000_000_000), ("5MB", 5_000_000), ("4097", 4_097),
        ])
    func sizes(text: String, bytes: Int) throws {
        #expect(try ByteCountText(parsing: text).bytes == bytes)
        #expect(try ByteCountText(parsing: ByteCountText(bytes).description).bytes == bytes)
    }

    @Test("an ambiguous size names both readings")
    func ambiguousSize() {
        let error = #expect(throws: InvalidValue.self) { try ByteCountText(parsing: "2g") }
        #expect(error?.description.hasSuffix("write GiB for a power of 1024, or GB for one of 1000") == true)
    }
}
