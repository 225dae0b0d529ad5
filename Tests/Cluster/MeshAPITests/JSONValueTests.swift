import MeshAPI
import Testing

func parse(_ text: String) throws -> JSONValue { try JSON.decode(from: text.utf8) }

@Suite struct JSONValueTests {
    @Test(
        "a value is written as it was read",
        arguments: [
            #"{"z":1,"a":{"y":[],"b":{}},"":null}"#, "[1.0,2.50,-0,-0.0,1e3,1E-7,0.1000000000000000055511]",
            "[9223372036854775807,-9223372036854775808,9223372036854775808,123456789012345678901234567890123456789012]",
            #""é😀/\"\\\n\u0001 and more than eight bytes""#, "{\"\u{E9}\":1,\"e\u{301}\":2}",
            "{" + (0..<40).reversed().map { "\"k\($0)\":\($0)" }.joined(separator: ",") + "}",
        ])
    func roundTrip(text: String) throws {
        #expect(Array(try parse(text).json.utf8) == Array(text.utf8))
        #expect(try JSON.decode(RawJSON.self, from: text.utf8).bytes == Array(text.utf8))
    }

    /// Each second text is what release 67b6fa7 wrote after it had read the first.
    @Test(
        "the canonical form has the bytes that stored digests were made from",
        arguments: [
            (
                #"{"b":1.0,"a10":{"z":0,"Z":1},"a9":[2.50,1e3,1E-7],"é":0,"_":-0.0,"":-0}"#,
                #"{"":0,"_":0,"a10":{"Z":1,"z":0},"a9":[2.5,1000,1e-07],"b":1,"é":0}"#
            ),
            (
                #"[18446744073709551616,9223372036854775808,-9223372036854775809,1e15,1e16,1e18,1e19]"#,
                #"[1.8446744073709552e+19,9.223372036854776e+18,-9.223372036854776e+18,1000000000000000,10000000000000000,1000000000000000000,1e+19]"#
            ),
            (
                #"[9007199254740993,9007199254740993.0,9007199254740993.5,1.0000000000000001,0.30000000000000004]"#,
                #"[9007199254740993,9007199254740993,9007199254740993,1,0.30000000000000004]"#
            ),
            (
                #"[123456789012345678901234567890,1.7976931348623157e308,5e-324,-9223372036854775808.0]"#,
                #"[1.2345678901234568e+29,1.7976931348623157e+308,5e-324,-9.223372036854776e+18]"#
            ),
            (#""\u0000\b\t\n\u000B\f\r\u001F\"\\\/\u00e9\ud83d\ude00""#, #""\u0000\b\t\n\u000b\f\r\u001f\"\\/é😀""#),
            (#"{"a":1,"\u00e9":3,"e\u0301":4,"\uff5e":5,"\ud83d\ude00":6}"#, #"{"a":1,"é":3,"～":5,"😀":6}"#),
        ])
    func canonical(text: String, released: String) throws {
        #expect(Array(try parse(text).canonical.utf8) == Array(released.utf8))
    }

    @Test("equality and hashes ignore the order of keys and the spelling of numbers, but no digit")
    func equality() throws {
        let equal = [try parse(#"{"a":1.0,"b":[0.50,1e20]}"#), try parse(#"{"b":[0.5,100000000000000000000],"a":1}"#)]
        #expect(Set(equal + [["a": .number(1), "b": [0.5, 1e20]]]).count == 1)
        #expect(try parse("18446744073709551616") != parse("18446744073709551617"))
        #expect(try parse(#"{"a":1}"#) != parse(#"{"a":1,"b":2}"#))
        #expect(try parse("[1.0,1e2,1.5,1e19]").array?.map(\.integer) == [1, 100, nil, nil])
    }

    @Test("an object keeps its order through changes", arguments: [3, 17, 40])
    func changes(count: Int) {
        var object = JSONObject()
        for number in (0..<count).reversed() { object["\(number)"] = .integer(number) }
        (object["1"], object["0"], object["new"]) = (nil, "zero", true)
        #expect(object.keys == (2..<count).reversed().map(String.init) + ["0", "new"])
        #expect([object["2"], object["1"], object["0"], object["new"]] == [2, nil, "zero", true])
        #expect(JSONValue.object(["b": 1, "a": .number(2)]).json == #"{"a":2,"b":1}"#)
    }

    @Test(
        "invalid JSON is refused",
        arguments: [
            "", " ", "[", "[1 2]", "[,]", "[1,,]", "{\"a\"}", "{a:1}", "[1}", "01", "1.", "-", "+1", "1e", "NaN", "tru",
            "1 1", "1\0", "\"a", "\"\n\"", #""\"#, #""\x""#, #""\u12""#, #""\ud800""#, #""\udc00""#, #""\ud800\u0041""#,
            "1e999", "1e-999", String(repeating: "9", count: 400), String(repeating: "[", count: 100_000),
        ].map { Array($0.utf8) } + [[0x22, 0xC3, 0x22]])
    func invalid(bytes: [UInt8]) {
        #expect(throws: DecodingError.self) { try JSON.decode(JSONValue.self, from: bytes) }
        #expect(throws: DecodingError.self) { try JSON.decode(RawJSON.self, from: bytes) }
    }

    @Test("a byte order mark, UTF-16, trailing commas and repeated keys are read")
    func lenient() throws {
        #expect(try parse("\u{FEFF}{\"a\":[1,],\"a\":[2,],}") == ["a": [2]])
        #expect(try JSON.decode(from: [0xFF, 0xFE] + "[1]".utf8.flatMap { [$0, 0] }) as JSONValue == [1])
    }

    @Test("raw JSON loses its padding and nothing else")
    func raw() throws {
        let text = "{\"v\": {\n \"z\" : [1.0, \"a, ] \\u00e9\\n\" , ],\r\n\t\"a\": null,\n} }"
        let members = try JSON.decode([String: RawJSON].self, from: text.utf8)
        #expect(JSON.encode(members) == Array(#"{"v":{"z":[1.0,"a, ] \u00e9\n"],"a":null}}"#.utf8))
        #expect(members["v"]?.value.json == #"{"z":[1.0,"a, ] é\n"],"a":null}"#)
        #expect(RawJSON(["a": "\n"]).bytes == Array(#"{"a":"\n"}"#.utf8))
    }

    @Test("a size is that of the value as it would be written")
    func size() throws {
        let text = #"{ "a\/" : [ 1.0, "\u00e9\ud83d\ude00\u000a\u0001\\u0041 " , ] }"#
        #expect(try JSON.decode(JSON.Size.self, from: text.utf8).bytes == parse(text).json.utf8.count)
    }
}
