import MeshAPI
import MeshDocuments
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal

@Suite struct GuardrailTests {
    private static func guardrails(_ rules: String) throws -> Guardrails {
        try DocumentParser.parse(Array("output: [\(rules)]".utf8))[0].document.decode(Guardrails.self)
    }

    private static let texts: [(String, String)] = [
        ("Write to zoë.k+x@mail.example.org.", "Write to [REDACTED_EMAIL]."),
        ("Call (555) 123-4567 or +49 30 1234567 now", "Call [REDACTED_PHONE] or [REDACTED_PHONE] now"),
        ("SSN 078-05-1120, order 12345", "SSN [REDACTED_SSN], order 12345"),
        ("4111 1111 1111 1111 123 but 4111111111111112", "[REDACTED_CC] 123 but 4111111111111112"),
        (
            "To GB82 WEST 1234 5698 7654 32 by May, not GB00WEST12345698765432",
            "To [REDACTED_IBAN] by May, not GB00WEST12345698765432"
        ),
        ("Ask ann lee or Ann Leeds", "Ask [REDACTED_NAME] or Ann Leeds"),
        (String(repeating: "7,a@b.de,", count: 400), String(repeating: "7,[REDACTED_EMAIL],", count: 400)),
    ]

    @Test(
        "a stream has the same redactions as the whole text, however it is split", arguments: texts.indices,
        [1, 3, 7, 5_000])
    func redaction(index: Int, size: Int) throws {
        let (text, expected) = Self.texts[index]
        let guardrails = try Self.guardrails("{type: pii_detection, names: [Ann Lee]}")
        #expect(try Guardrails.redact(text, guardrails.outputRules[0].detectors) == expected)
        let stream = try #require(guardrails.stream(isStructured: false))
        var (streamed, rest) = ("", text[...])
        while !rest.isEmpty {
            streamed += stream.take(String(rest.prefix(size)), isLast: false)
            rest = rest.dropFirst(size)
        }
        #expect(expected.count - streamed.count < 5 * GuardedStream.matchBytesMax)
        #expect(streamed + stream.take("", isLast: true) == expected)
    }

    @Test("ordinary words stream at once, up to the length limit")
    func prompt() throws {
        let rules = "{type: pii_detection}, {type: cost_limit, max_tokens_per_turn: 4}"
        let stream = try #require(try Self.guardrails(rules).stream(isStructured: false))
        #expect(
            ["one tw", "o three ", "four five "].map { stream.take($0, isLast: false) } == [
                "one", " two three", "... [truncated]",
            ])
    }

    @Test(
        "these rules hold back the whole answer",
        arguments: [
            "{type: content_filter, blocked_patterns: [a.*b]}", "{type: pii_detection, classifier: names}",
            "{type: pii_detection, action: block}", "{type: topic_filter, allowed_topics: [a], action: block}",
        ])
    func held(rule: String) throws { #expect(try Self.guardrails(rule).stream(isStructured: false) == nil) }

    @Test(
        "a stored rule that would be refused still loads",
        arguments: ["{type: content_filter}", "{type: max_length}", "{type: cost_limit}"])
    func faulty(rule: String) throws {
        let document = try DocumentParser.parse(Array("output: [\(rule)]".utf8))[0].document
        #expect(try document.decode(Guardrails.self).outputRules.count == 1)
        #expect(document.faults(decoding: Guardrails.self).count == 1)
    }

    @Test("a pattern that would run for ever ends with an error")
    func endless() throws {
        let text = String(repeating: "a", count: 64) + "!"
        let detectors = try Self.guardrails("{type: content_filter, blocked_patterns: ['^(a+)+$']}").outputRules[0]
            .detectors
        #expect(#expect(throws: AgentError.self) { try Guardrails.redact(text, detectors) }?.code == "guardrail_failed")
        #expect(
            try JSONSchema(["pattern": "^(a+)+$"]).violations(in: .string(text)) == [
                "/: takes too many steps to check against ^(a+)+$ (pattern)"
            ])
    }
}
