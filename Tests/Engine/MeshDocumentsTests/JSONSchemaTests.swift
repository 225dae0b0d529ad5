import MeshAPI
import Testing

@testable import MeshDocuments

@Suite struct JSONSchemaTests {
    /// A schema, a valid value, an invalid one, and the pointer and keyword of its violation.
    private static let rules: [[String]] = [
        [#"{"type": "integer"}"#, "1.0", "1.5", "/", "type"],
        [#"{"type": ["string", "null"]}"#, "null", "1", "/", "type"],
        [#"{"enum": [1, "a"]}"#, "1.0", #""1""#, "/", "enum"],
        [#"{"const": {"a": 1}}"#, #"{"a": 1}"#, #"{"a": true}"#, "/", "const"],
        [#"{"minimum": 1}"#, "1", "0.5", "/", "minimum"],
        [#"{"maximum": 1}"#, #""x""#, "2", "/", "maximum"],
        [#"{"exclusiveMinimum": 1}"#, "2", "1", "/", "exclusiveMinimum"],
        [#"{"exclusiveMaximum": 1}"#, "0", "1", "/", "exclusiveMaximum"],
        [#"{"multipleOf": 0.5}"#, "1.5", "1.2", "/", "multipleOf"],
        [#"{"multipleOf": 3}"#, "9", "10", "/", "multipleOf"],
        [#"{"minLength": 2}"#, #""ab""#, #""é""#, "/", "minLength"],
        [#"{"maxLength": 1}"#, #""é""#, #""ab""#, "/", "maxLength"],
        [#"{"pattern": "^[a-z]\\d+$"}"#, #""a12""#, #""a1x""#, "/", "pattern"],
        [#"{"items": {"type": "string"}}"#, #"["a"]"#, #"["a", 1]"#, "/1", "type"],
        [#"{"prefixItems": [true], "items": false}"#, "[1]", "[1, 2]", "/1", "false"],
        [#"{"minItems": 1}"#, "[1]", "[]", "/", "minItems"],
        [#"{"maxItems": 1}"#, "[1]", "[1, 2]", "/", "maxItems"],
        [#"{"uniqueItems": true}"#, #"[1, "1"]"#, "[1, 1.0]", "/", "uniqueItems"],
        [#"{"contains": {"const": 1}}"#, "[2, 1]", "[2]", "/", "contains"],
        [#"{"required": ["a/b"]}"#, #"{"a/b": null}"#, "{}", "/a~1b", "required"],
        [
            #"{"properties": {"a": {}}, "additionalProperties": false}"#, #"{"a": 1}"#, #"{"b": 1}"#, "/b",
            "additionalProperties",
        ],
        [#"{"patternProperties": {"^x": {"type": "null"}}}"#, #"{"y": 1}"#, #"{"xy": 1}"#, "/xy", "type"],
        [#"{"propertyNames": {"maxLength": 1}}"#, #"{"a": 1}"#, #"{"ab": 1}"#, "/ab", "propertyNames"],
        [#"{"dependentRequired": {"a": ["b"]}}"#, #"{"b": 1}"#, #"{"a": 1}"#, "/b", "dependentRequired"],
        [#"{"maxProperties": 0}"#, "{}", #"{"a": 1}"#, "/", "maxProperties"],
        [#"{"anyOf": [{"type": "null"}, {"minimum": 1}]}"#, "null", "0", "/", "anyOf"],
        [#"{"oneOf": [{"minimum": 0}, {"minimum": 1}]}"#, "0", "1", "/", "oneOf"],
        [#"{"allOf": [{"minimum": 0}, {"maximum": 1}]}"#, "0", "2", "/", "maximum"],
        [#"{"not": {"type": "null"}}"#, "1", "null", "/", "not"],
        [#"{"if": {"minimum": 5}, "then": {"const": 5}}"#, "1", "6", "/", "const"],
        [##"{"type": "array", "items": {"$ref": "#"}}"##, "[[[]]]", "[[1]]", "/0/0", "type"],
        [##"{"$defs": {"n": {"minimum": 1}}, "items": {"$ref": "#/$defs/n"}}"##, "[1]", "[0]", "/0", "minimum"],
    ]

    @Test("a violation names its pointer and its keyword", arguments: rules)
    func keyword(rule: [String]) throws {
        let schema = try decode(JSONSchema.self, rule[0])
        #expect(try schema.violations(in: JSON.decode(from: rule[1].utf8)).isEmpty)
        let violations = try schema.violations(in: JSON.decode(from: rule[2].utf8))
        try #require(violations.count == 1)
        #expect(violations[0].hasPrefix("\(rule[3]): ") && violations[0].hasSuffix("(\(rule[4]))"))
    }

    @Test(
        "a malformed schema is refused at the mistake",
        arguments: [
            ("{type: strng}", 8), ("{properties: {a: 1}}", 18), ("{required: a}", 12), ("{requierd: [a]}", 12),
            ("{pattern: '('}", 11), ("{$ref: '#/none'}", 8), ("{$ref: '#'}", 8), ("{$ref: other.json}", 8),
            ("{multipleOf: 0}", 14), ("{anyOf: [{minItems: -1}]}", 21), ("{unevaluatedItems: false}", 20),
        ])
    func malformed(text: String, column: Int) throws {
        let error = try #require(throws: DocumentError.self) { try decode(JSONSchema.self, text) }
        #expect(error.place?.column == column)
    }

    @Test("endless recursion is a violation, also below a negation")
    func recursion() throws {
        let schema = try decode(JSONSchema.self, "{not: {anyOf: [{$ref: '#'}, {$ref: '#'}]}}")
        #expect(schema.violations(in: 1) == ["/: is too large or too deeply nested to check against the schema"])
    }

    @Test("at most 20 violations are listed")
    func many() throws {
        #expect(try JSONSchema(["items": false]).violations(in: .array(.init(repeating: 1, count: 99))).count == 20)
    }

    @Test("violations name their own places after many valid items, in the order of the names")
    func places() throws {
        let schema = try decode(
            JSONSchema.self,
            """
            items: {$ref: '#/$defs/order'}
            $defs:
              order:
                required: [id]
                properties: {id: {type: integer}, a~b: {anyOf: [{type: string}, {items: {type: 'null'}}]}}
            """)
        let valid = [JSONValue](repeating: ["id": 1, "a~b": [.null]], count: 100)
        let invalid = try JSON.decode([JSONValue].self, from: #"[{"id": 1.5, "a~b": [null, 2.0]}, {}]"#.utf8)
        #expect(
            schema.violations(in: .array(valid + invalid)) == [
                "/100/a~0b: matches no alternative: /100/a~0b: must be string, not array (type); "
                    + "/100/a~0b/1: must be null, not integer (type) (anyOf)",
                "/100/id: must be integer, not number (type)", "/101/id: is missing (required)",
            ])
    }

    @Test("a part of a schema is read once, however many values it applies to")
    func readOnce() throws {
        let root = SchemaNode(["anyOf": [["$ref": "#/$defs/a"]], "$defs": ["a": ["properties": ["é": true]]]])
        let target = try #require(root.target(of: "#/$defs/a"))
        #expect(root.target(of: "#/$defs/a") === target)
        #expect(try #require(root["anyOf"]?.elements.first) === root["anyOf"]?.elements.first)
        #expect(try #require(target.properties?["é"]) === target.properties?["é"])
        #expect(target.properties?["e\u{301}"] == nil)
    }

    @Test("the shorthand stands for an object, and a real schema stays as it is")
    func shorthand() throws {
        func expand(_ text: String) throws -> JSONValue { try decode(JSONSchema.Shorthand.self, text).schema.json }
        #expect(
            try expand("type: {type: string, required: true}")
                == ["type": "object", "properties": ["type": ["type": "string"]], "required": ["type"]])
        #expect(try expand("type: array") == ["type": "array"])
        #expect(try expand("type: object") == ["type": "object", "properties": [:]])
        let error = #expect(throws: DocumentError.self) { try expand("a: {}\nb: {type: text}") }
        #expect(error?.place?.line == 2)
    }
}
