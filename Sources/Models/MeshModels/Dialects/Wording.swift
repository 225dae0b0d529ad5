/// The words that servers use for the same things, in lower case.
enum Wording {
    static let contextOverflow = [
        "context_length", "context length", "context size", "context_size", "context window", "context limit",
        "prompt is too long", "input is too long", "input too long", "`inputs` tokens + `max_new_tokens`",
        "`inputs` must have less than", "maximum model length", "maximum prompt length", "maximum input length",
        "exceeds the maximum number of tokens allowed", "input tokens exceed", "exceeded model token limit",
        "reduce the length of the messages", "while limit is",
    ]
    /// In an overflow, the limit on tokens follows. The most specific come first.
    static let tokenLimits = [
        "\"n_ctx\"", "maximum context length is", "context length is only", "context length of only",
        "context length of", "context length (", "context size (", "context window of", "context window is",
        "maximum model length of", "maximum prompt length is", "maximum input length of", "tokens allowed",
        "model token limit", "configured limit of", "while limit is", "too large for model with", "must be <=",
        "must have less than", "(tpm): limit", " > ",
    ]
    static let filteredPrompt = [
        "\"content_filter\"", "content_policy_violation", "responsibleaipolicyviolation", "content management policy",
        "content exists risk", "violating our usage policy", "data_inspection_failed", "inappropriate content",
        "content filter", "content policy", "prohibited_content", "sensitive content", "was flagged",
    ]
    /// The server refuses a tool call in the conversation.
    static let refusedCall = [
        "function.arguments", "function arguments", "tool call arguments", "tool_use.input", "invalid tool call",
    ]
    /// The server refuses something else that a message has.
    static let refusedContent = [
        "tool_result", "tool result", "tool message", "tool output", "tool response", "function response",
        "function_call_output", "tool_use", "tool_calls", "message content", "assistant message", "content block",
        "surrogate", "invalid utf-8", "invalid unicode", "null byte", "control character", "special token",
    ]
    /// The server has checked the model's tool call itself.
    static let invalidCall = [
        "tool_use_failed", "tool call validation failed", "error parsing tool call", "failed to parse tool call",
        "malformed_function_call",
    ]
    /// The model does not take a parameter at all, as opposed to a value that is out of range.
    static let unsupported = [
        "unsupported", "not support", "deprecated", "unknown", "unrecognized", "not permitted", "not allowed",
        "not enabled", "cannot both", "may only be", "only 1 is allowed", "must be unset",
    ]
    /// Whole words. Servers also use those of `files` for their own files, such as a model's weights.
    static let media = ["image", "vision", "multimodal", "modal", "audio", "pdf"]
    static let files = ["file", "document"]
    /// The server takes only text as a message's content.
    static let textContent = ["content part", "content type", "must be a string"]
    /// With a word of `media`, in an error that does not blame the request by its status.
    static let lacking = ["support", "missing data required"]
    /// In a refusal of files: the model takes none. Without one of these, the fault is that of a certain file.
    static let noFiles =
        textContent + [
            "not support", "n't support", "only support", "that support", "not allowed", "not enabled", "multimodal",
            "multi-modal", "vision", "unknown variant", "text-only", "text only", "missing data required",
        ]
    /// These outrank `noFiles`, as in `the image format is not supported`.
    static let badFile = ["format", "dimension", "pixel", "exceed", "too large", "too small", "media type", "mime"]
    /// Some servers say this with another status than 404.
    static let unknownModel = [
        "model_not_found", "model not found", "invalid model", "invalid_model", "unknown model", "not a valid model",
        "model not exist", "model does not exist", "model identifier is invalid", "model_decommissioned",
    ]
    /// A wait follows.
    static let waits = ["retrydelay", "retry in", "retry after", "try again in", "try again after", "retry_after"]

    /// The parameters that only tune an answer. A model that refuses one is asked without it.
    static let tuningParameters = [
        "temperature", "top_p", "top_k", "min_p", "presence_penalty", "frequency_penalty", "repetition_penalty",
        "logit_bias", "logprobs", "top_logprobs", "seed", "stop", "reasoning_effort", "verbosity",
        "parallel_tool_calls",
    ]

    /// The HTTP status for the `type` or `code` of an error inside a stream.
    static let statuses: [String: UInt] = [
        "invalid_request_error": 400, "invalid_prompt": 400, "invalid_image": 400, "authentication_error": 401,
        "permission_error": 403, "not_found_error": 404, "request_too_large": 413, "rate_limit_error": 429,
        "rate_limit_exceeded": 429, "too_many_requests": 429, "server_error": 500, "overloaded_error": 529,
        "billing_error": 402, "insufficient_quota": 429, "resource_exhausted": 429, "api_error": 500, "internal": 500,
        "internal_error": 500, "internal_server_error": 500, "server_is_overloaded": 503, "service_unavailable": 503,
        "service_unavailable_error": 503, "unavailable": 503, "unavailable_error": 503, "timeout_error": 504,
    ]

    /// A reason that is not listed means that the answer broke off.
    static let endings: [(ending: ReplyDelta.Ending, reasons: Set<String>)] = [
        (
            .complete,
            [
                "stop", "tool_calls", "tool_call", "function_call", "tool_use", "end_turn", "stop_sequence", "eos",
                "eos_token", "end", "complete", "completed",
            ]
        ),
        (
            .tokenLimit,
            ["length", "model_length", "max_tokens", "max_output_tokens", "model_context_window_exceeded"]
        ),
        (
            .filtered,
            [
                "content_filter", "refusal", "safety", "recitation", "prohibited_content", "blocklist", "spii",
                "sensitive",
            ]
        ),
    ]

    /// What a server without a reasoning parser leaves around the reasoning.
    static let thinkTags = [
        ("<think>", "</think>"), ("<thinking>", "</thinking>"), ("<thought>", "</thought>"), ("[THINK]", "[/THINK]"),
    ]
}
