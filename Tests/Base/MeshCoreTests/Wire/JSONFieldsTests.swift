import MeshCore
import Testing

@Suite("Members of a JSON object, taken one by one") struct JSONFieldsTests {
    private func fields(_ text: String) throws -> JSONFields { try JSONFields(Array(text.utf8), of: "it") }

    @Test("come as they were written or as what they mean") func taken() throws {
        var fields = try self.fields(
            #"{"body": {"n": 1.10} , "to": "/a\u002fb \"c\" \\ é\ud83d\ude00", "n": 17, "yes": true}"#)
        #expect(fields.value("body").map { String(decoding: $0, as: UTF8.self) } == #"{"n": 1.10}"#)
        #expect(try fields.string("to", bytesMax: 100) == "/a/b \"c\" \\ é😀")
        #expect(try fields.number("n", in: 0...17) == 17)
        #expect(try fields.flag("yes"))
        #expect(try !fields.flag("no"))
        #expect(try fields.number("none", in: 0...1) == nil)
        try fields.end()
    }

    @Test(
        "what is not what it should be is a mistake that names it",
        arguments: [
            (#"{"n":-1}"#, "n of it is a whole number from 1 to 9"), (#"{"n":10}"#, "1 to 9"),
            (#"{"n":1e0}"#, "1 to 9"),
            (#"{"n":99999999999999999999}"#, "1 to 9"), (#"{"n":"1"}"#, "1 to 9"),
            (#"{"s":1}"#, "s of it is a string of up to 3 bytes"), (#"{"s":"abcd"}"#, "up to 3"),
            (#"{"s":"\u0007"}"#, "without control characters"), (#"{"s":"\ud800"}"#, "without control characters"),
            (#"{"f":1}"#, "f of it is true or false"), (#"{"x":1,"a":2}"#, "unknown member 'a'"),
            ("[]", "it is not an object"), (#"{"n":1,"n":2}"#, "it is not an object"),
        ])
    func mistakes(_ text: String, _ told: String) {
        let error = #expect(throws: JSONFields.Mistake.self) {
            var fields = try self.fields(text)
            _ = try fields.number("n", in: 1...9)
            _ = try fields.string("s", bytesMax: 3)
            _ = try fields.flag("f")
            try fields.end()
        }
        #expect(error?.description.contains(told) == true, "\(String(describing: error))")
    }
}
