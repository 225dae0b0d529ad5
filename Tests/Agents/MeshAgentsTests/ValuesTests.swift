import MeshAPI
import MeshRuns
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal

@Suite struct ValuesTests {
    /// A parser would refuse the first number, with another error.
    private static let oversized = "[1e999,\"" + String(repeating: "x", count: 17 << 20) + "\"]"

    @Test("a step's digest is that of the canonical form")
    func stepDigest() throws {
        let input: JSONValue = try JSON.decode(from: #"{"b":1.0,"a":18446744073709551616}"#.utf8)
        let step = StepIdentity(key: "k", kind: .agent, name: "n", input: input)
        #expect(step.inputDigest == String(digest("n", #"{"a":1.8446744073709552e+19,"b":1}"#).prefix(12)))
    }

    @Test("an oversized value in a frame fails what it belongs to, unparsed")
    func oversizedFrames() throws {
        func outcome(_ type: String, _ field: String) throws -> [String?] {
            switch try WorkerLine(Array(#"{"type":"\#(type)","key":"k","\#(field)":\#(Self.oversized)}"#.utf8)) {
            case .frame(.end(let key, let end)): ["end", key, end.error?.code]
            case .frame(.finish(let end)): ["finish", end.error?.code]
            case .refused(let key, let error): ["refused", key, error.code]
            case .fatal(let end): ["fatal", end.error?.code]
            case .dropped: ["dropped"]
            case .frame: ["parsed"]
            }
        }
        #expect(try outcome("end", "value") == ["end", "k", "too_large"])
        #expect(try outcome("finish", "output") == ["finish", "too_large"])
        #expect(try outcome("chunk", "data") == ["fatal", "too_large"])
        #expect(try outcome("call", "input") == ["refused", "k", "too_large"])
        #expect(try outcome("progress", "data") == ["dropped"])
    }
}
