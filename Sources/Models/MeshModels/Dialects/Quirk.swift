/// A way in which a server differs from the others of its wire format.
enum Quirk: Sendable {
    /// Requests go to the Responses API instead of chat completions.
    case responsesAPI
    /// The server is Ollama, and requests go to its own API. Its chat completions drop what exceeds the context.
    case ollamaAPI
    /// It is, but only its chat completions can be reached.
    case ollamaBehindProxy
    /// `max_tokens` is sent as `max_completion_tokens`, or the other way around.
    case otherLimitName
    /// The ids of tool calls are nine letters and digits.
    case shortCallIDs
    /// The server refuses a text that is empty or has only white space.
    case noBlankTexts
    /// An assistant's message stands between a tool's result and a user's message.
    case answerAfterTool
    /// As `answerAfterTool`, and consecutive messages of one role are merged.
    case alternatingRoles
    /// In a request without tools, earlier calls and their results are sent as text.
    case callsAsText
    /// An assistant's message has `reasoning_content`, even if another model wrote it.
    case reasoningRequired
    /// A message's first tool call has a thought signature, even if another model made it.
    case signatureRequired
    /// A PDF is sent as `image_url`.
    case documentsAsImages
    /// The server refuses the reasoning fields that it has sent.
    case reasoningRefused
    /// Thinking is valid only after the conversation that it was written for, so other thinking is left out.
    case boundReasoning
    /// The reasoning from before the last user's message is left out, or all of it.
    case withoutEarlierReasoning, withoutReasoning
    /// The parameter `thinking` is left out, because the turn began without thinking blocks.
    case withoutThinking
    /// The model takes no files but text.
    case textOnly
    /// The answer is requested in one piece.
    case withoutStreaming
    /// Tools are sent without `strict`, because the server refuses that mode for them.
    case withoutStrictTools
}

extension Quirk {
    /// How a quirk is recognized.
    struct Sign: Sendable {
        let quirk: Quirk
        /// A refusal with one of these, in lower case, asks for the quirk.
        let phrases: [String]
        /// These are known to have it, which saves the refused request.
        var hosts: [String] = []
        /// It holds for all requests to the model, and not only for the refused conversation.
        var isLasting = true
    }

    /// Signatures cover the conversation before them, so they expire when it is shortened or its prompt changes.
    private static let staleReasoning = [
        "bound to a different conversation", "invalid `signature`", "invalid signature", "cannot be modified",
        "encrypted content", "encrypted_content", "thought signature", "required following item",
    ]

    private static let alternation = ["must alternate", "should alternate", "be alternating", "successive user"]

    /// In the order in which they are tried. No entry names a model, since such lists age.
    static let signs = [
        Sign(
            quirk: .responsesAPI,
            phrases: [
                "v1/responses", "responses api", "not supported in the v1/chat/completions",
                "chatcompletion operation does not work",
            ]),
        Sign(
            quirk: .withoutStreaming,
            phrases: [
                "verified to stream", "'stream' does not support", "parameter: 'stream'", "stream is not supported",
                "streaming is not supported", "support streaming", "in streaming mode", "tools with stream",
                #""param":"stream""#, #""param": "stream""#,
            ]),
        Sign(quirk: .otherLimitName, phrases: ["max_completion_tokens"]),
        Sign(
            quirk: .shortCallIDs,
            phrases: ["tool call id", "].id'", "call_id'", "tool_use.id", "tool_use_id:", "ids must be unique"],
            hosts: ["api.mistral.ai"]),
        Sign(
            quirk: .noBlankTexts,
            phrases: [
                "non-empty", "non-whitespace", "cannot be empty", "not be empty", "is blank", "empty content",
                "content is empty", "at least 1 character", "must have a text parameter",
            ]),
        Sign(quirk: .answerAfterTool, phrases: ["after role 'tool'"], hosts: ["api.mistral.ai"]),
        Sign(quirk: .alternatingRoles, phrases: alternation),
        // A template that knows no tools counts a result as a turn of the wrong role.
        Sign(quirk: .callsAsText, phrases: alternation + ["toolconfig field must be defined", "without `tools="]),
        Sign(
            quirk: .reasoningRequired,
            phrases: ["must be passed back", "missing `reasoning_content`", "reasoning_content is missing"]),
        Sign(quirk: .signatureRequired, phrases: ["missing a thought_signature", "missing a `thought_signature`"]),
        Sign(
            quirk: .documentsAsImages, phrases: ["invalid content part type: file"],
            hosts: ["generativelanguage.googleapis.com"]),
        Sign(quirk: .boundReasoning, phrases: ["bound to a different conversation"]),
        Sign(quirk: .withoutEarlierReasoning, phrases: staleReasoning, isLasting: false),
        Sign(quirk: .withoutReasoning, phrases: staleReasoning, isLasting: false),
        Sign(
            quirk: .withoutThinking,
            phrases: ["expected `thinking` or `redacted_thinking`", "must start with a thinking block"],
            isLasting: false),
        Sign(
            quirk: .reasoningRefused,
            phrases: ["reasoning_content", "reasoning_details", "'reasoning'", "\"reasoning\"", ".reasoning"]),
        Sign(
            quirk: .withoutStrictTools,
            phrases: [
                "invalid schema", "schema is too complex", "schemas contain", "compiled grammar", ".custom: ",
                "input_schema", "strict tool", "strict mode", ".strict", "'strict'", #"\"strict\""#,
            ], isLasting: false),
    ]

    /// These hold for all requests to a model.
    static let lasting = Set(signs.filter(\.isLasting).map(\.quirk) + [.ollamaAPI, .ollamaBehindProxy])
}
