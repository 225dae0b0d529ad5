import MeshAPI
import Testing

@testable import MeshAgents
@testable import MeshEngine

@Suite struct ValuesTests {
    /// A parser would refuse the first number, with another error.
    private static let oversized = "[1e999,\"" + String(repeating: "x", count: 17 << 20) + "\"]"

    @Test("a step's digest is that of the canonical form")
    func stepDigest() throws {
        let input: JSONValue = try JSON.decode(from: #"{"b":1.0,"a":18446744073709551616}"#.utf8)
        let step = StepIdentity(key: "k", kind: "agent", name: "n", input: input)
        #expect(step.inputDigest == String(digest("n", #"{"a":1.8446744073709552e+19,"b":1}"#).prefix(12)))
    }

    @Test("an oversized value in a frame fails what it belongs to, unparsed")
    func oversizedFrames() throws {
        func frame(_ type: String, _ field: String) throws -> WorkerFrame? {
            try WorkerFrame(line: Array(#"{"type":"\#(type)","key":"k","\#(field)":\#(Self.oversized)}"#.utf8))
        }
        let end = try #require(try frame("end", "value"))
        #expect([end.type, end.key, end.error?.code] == ["end", "k", "too_large"])
        #expect(try frame("finish", "output")?.error?.code == "too_large")
        #expect(try frame("call", "input")?.refusal?.code == "too_large")
        #expect(try frame("progress", "data") == nil)
    }
}
