import MeshAPI
import MeshDocuments
import Testing

func decode<Value: Decodable>(_ type: Value.Type, _ text: String) throws -> Value {
    try #require(DocumentParser.parse(Array(text.utf8)).first).document.decode(type)
}

@Suite struct DocumentDecoderTests {
    private struct Shelf: Decodable, Equatable {
        enum Color: String, Decodable { case red, blue }

        struct Book: Decodable, Equatable {
            var title: String
            var pages: UInt8?
            var color: Color?
        }

        var books: [Book]
        var open: Bool?
        var extra: JSONValue?
    }

    @Test("plain scalars are typed as in YAML 1.2, and quoted ones are strings")
    func scalars() throws {
        let value = try decode(
            JSONValue.self, #"[1, "1", -1.5, 1e3, 0x1F, 0o17, 010, True, 'true', yes, ~, "", 1.2.3, nan]"#)
        #expect(value == [1, "1", -1.5, 1000.0, 31, 15, 10, true, "true", "yes", .null, "", "1.2.3", "nan"])
    }

    private static let mistakes: [(String, String)] = [
        ("books: []\nopne: true", "line 2, column 1: the document has no field 'opne'; did you mean 'open'?"),
        ("books:\n- titel: a", "line 2, column 3: books[0] has no field 'titel'; did you mean 'title'?"),
        ("books:\n- pages: 1", "line 2, column 3: books[0] lacks 'title'"),
        ("books: a", "line 1, column 8: books must be a list"),
        ("books: [{title: [a]}]", "line 1, column 17: books[0].title must be a string"),
        ("books: [{title: a, pages: '1'}]", "line 1, column 27: books[0].pages must be a whole number"),
        ("books: [{title: a, pages: 256}]", "line 1, column 27: books[0].pages must be from 0 to 255"),
        ("books: [{title: a, color: pink}]", "line 1, column 27: books[0].color: "),
        ("books: []\nopen: yes", "line 2, column 7: open must be true or false"),
        ("books: []\nextra: [.inf]", "line 2, column 9: extra[0] must be a finite number"),
    ]

    @Test("an error names the field, its line and its column", arguments: mistakes)
    func errors(text: String, expected: String) throws {
        let error = try #require(throws: DocumentError.self) { try decode(Shelf.self, text) }
        #expect("\(error); \(error.hint)".hasPrefix(expected))
    }

    @Test("compiled JSON decodes to the same value, even where a string looks like a number")
    func compiled() throws {
        let text = "books: [{title: 1.10, pages: &n 0x10}, {title: *n}, {title: True}]\nextra: [1, '1']"
        let (shelf, json) = try DocumentParser.parse(Array(text.utf8))[0].document.compile(Shelf.self)
        #expect(shelf.books.map(\.title) == ["1.10", "0x10", "True"])
        #expect(try Document(JSON.decode(from: JSON.encode(json))).decode(Shelf.self) == shelf)
    }

    @Test(
        "a template's error has its position in the file",
        arguments: [
            ("a: 'x {{ y | z }}'", "line 1, column 14: a has a syntax error: unknown filter"),
            ("#\n---\na: |\n\n    one\n     {{ y | z }}\n", "line 6, column 13: a has a syntax error: unknown filter"),
            (#"a: "x\n{{ y | z }}""#, "line 1, column 4: a has a syntax error at its line 2, column 8: unknown filter"),
        ])
    func templates(text: String, expected: String) throws {
        let error = try #require(throws: DocumentError.self) { try decode([String: Template].self, text) }
        #expect(error.description.hasPrefix(expected))
    }
}
