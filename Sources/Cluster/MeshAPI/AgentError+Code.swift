extension AgentError {
    /// The codes that meshnode itself writes. Programs and journals rely on them, so none is ever renamed.
    ///
    /// `AgentError.code` stays a string, since functions and workers choose codes of their own.
    package enum Code: String, Sendable {
        case addressRefused = "address_refused"
        case agentDied = "agent_died"
        case apiKeyMissing = "api_key_missing"
        case attemptsExhausted = "attempts_exhausted"
        case budgetExceeded = "budget_exceeded"
        case canceled
        case channelFailed = "channel_failed"
        case childCanceled = "child_canceled"
        case config
        case conflict
        case connectionFailed = "connection_failed"
        case databaseFailed = "database_failed"
        case deadlock
        case dimensionMismatch = "dimension_mismatch"
        case duplicateName = "duplicate_name"
        case duplicateRun = "duplicate_run"
        case embeddingFailed = "embedding_failed"
        case rerankingFailed = "reranking_failed"
        case filterRejected = "filter_rejected"
        case flowFailed = "flow_failed"
        case guardrailBlocked = "guardrail_blocked"
        case guardrailFailed = "guardrail_failed"
        case guardrailWarning = "guardrail_warning"
        case handlerError = "handler_error"
        case `internal`
        case invalidArgument = "invalid_argument"
        case invalidArguments = "invalid_arguments"
        case invalidContext = "invalid_context"
        case invalidDefinition = "invalid_definition"
        case invalidFlow = "invalid_flow"
        case invalidFlowValue = "invalid_flow_value"
        case invalidInput = "invalid_input"
        case invalidOutput = "invalid_output"
        case invalidPlan = "invalid_plan"
        case invalidResponse = "invalid_response"
        case invalidURL = "invalid_url"
        case invalidValue = "invalid_value"
        case libraryMissing = "library_missing"
        case maxIterations = "max_iterations"
        case mcpSessionExpired = "mcp_session_expired"
        case modelAllProvidersFailed = "model_all_providers_failed"
        case modelAPIKeyMissing = "model_api_key_missing"
        case modelAuthenticationFailed = "model_authentication_failed"
        case modelCircuitOpen = "model_circuit_open"
        case modelConnectionRefused = "model_connection_refused"
        case modelContentFiltered = "model_content_filtered"
        case modelContextLength = "model_context_length"
        case modelDNSResolutionFailed = "model_dns_resolution_failed"
        case modelInvalidResponse = "model_invalid_response"
        case modelInvalidToolCall = "model_invalid_tool_call"
        case modelNoEligibleProvider = "model_no_eligible_provider"
        case modelNotFound = "model_not_found"
        case modelProviderKeyLost = "model_provider_key_lost"
        case modelProviderOverrideFailed = "model_provider_override_failed"
        case modelProviderUnavailable = "model_provider_unavailable"
        case modelRateLimited = "model_rate_limited"
        case modelRedirected = "model_redirected"
        case modelRequestRejected = "model_request_rejected"
        case modelResponseTooLarge = "model_response_too_large"
        case modelStreamInterrupted = "model_stream_interrupted"
        case modelTimeout = "model_timeout"
        case modelTLSFailed = "model_tls_failed"
        case modelTruncated = "model_truncated"
        case modelUnsupportedInput = "model_unsupported_input"
        case noBranch = "no_branch"
        case notAvailable = "not_available"
        case notDurable = "not_durable"
        case notFound = "not_found"
        case notPermitted = "not_permitted"
        case outcomeUnknown = "outcome_unknown"
        case overloaded
        case pathRefused = "path_refused"
        case questionExpired = "question_expired"
        case quorumFailed = "quorum_failed"
        case rateLimited = "rate_limited"
        case unknownMethod = "unknown_method"
        case rejected
        /// A stored secret is missing, unreadable or bound to other hosts, so nothing was sent.
        case secretUnavailable = "secret_unavailable"
        case signalTimeout = "signal_timeout"
        case stepTimeout = "step_timeout"
        case storeFailed = "store_failed"
        case templateFailed = "template_failed"
        case timeout
        case tlsFailed = "tls_failed"
        case tooDeep = "too_deep"
        case tooLarge = "too_large"
        case tooManySteps = "too_many_steps"
        case tooManyToolCalls = "too_many_tool_calls"
        case tooSlow = "too_slow"
        case toolAPIKeyMissing = "tool_api_key_missing"
        case toolFailed = "tool_failed"
        case toolTimeout = "tool_timeout"
        case toolUnavailable = "tool_unavailable"
        case unavailable
        case undoFailed = "undo_failed"
        case unknownKind = "unknown_kind"
        case unknownTool = "unknown_tool"
        case unsupported
    }

    package init(_ code: Code, _ message: String, hint: String = "", details: JSONValue? = nil) {
        self.init(code.rawValue, message, hint: hint, details: details)
    }

    package func has(_ code: Code) -> Bool { self.code == code.rawValue }
}
