import MeshAPI
import Testing

@testable import MeshEngine
@testable import MeshJournal
@testable import meshnode

@Suite("The streamed answer")
struct AnswerPrinterTests {
    /// Nil stands for a reset.
    static func printed(_ chunks: [String?]) -> String {
        var bytes: [UInt8] = []
        var printer = AnswerPrinter(run: "r", output: { bytes += $0 }, note: { _ in })
        func send(_ kind: RunEvent.Kind, _ data: JSONValue) {
            printer.receive(kind, RunEvent.Body(run: "r", agent: "a", attempt: 1, step: "model#0", data: data))
        }
        for chunk in chunks { send(chunk == nil ? .reset : .chunk, .string(chunk ?? "")) }
        send(.step, ["kind": "model", "ended": "now"])
        send(.completed, [:])
        return String(decoding: bytes, as: UTF8.self)
    }

    @Test("text that repeats the withdrawn text is printed once")
    func repeated() { #expect(Self.printed(["one ", "tw", nil, "one", " two ", "three"]) == "one two three\n") }

    @Test("text that differs from the withdrawn text starts on a new line")
    func differing() {
        #expect(Self.printed(["one ", "two", nil, "one ", "more"]) == "one two\none more\n")
        #expect(Self.printed(["one ", "two", nil, "one"]) == "one two\none\n")
    }

    @Test("escapes do not reach the terminal, and lines and emoji do")
    func escapes() { #expect(Self.printed(["\u{1B}[2J\u{9B}a\r\n", "👩‍💻"]) == "?[2J?a\n👩‍💻\n") }
}
