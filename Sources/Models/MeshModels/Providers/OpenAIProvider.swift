internal import MeshAPI
internal import MeshRuns

/// OpenAI's chat completions API, and the dialects of the servers that imitate it.
struct OpenAIProvider: Provider, Equatable {
    var api: ProviderAPI { .chatCompletions(self) }
    static let openAI = Self(
        defaultEndpoint: "https://api.openai.com/v1", defaultModel: SuggestedModels.openAI, isHosted: true)
    static let azure = Self(keyHeader: "api-key", defaultDirectory: "/openai/v1", isHosted: true)

    var defaultEndpoint: String?
    var defaultModel: String?
    var keyHeader = "Authorization"
    /// The path of an endpoint that has none.
    var defaultDirectory = "/v1"
    /// The server may be OpenAI or a gateway to it, as opposed to an engine.
    var isHosted = false
    var optionalFields: [String] { ["stream_options", "response_format", "prompt_cache_key", CacheBreakpoints.field] }
    var fileKinds: [ChatFile.Kind] { [.image, .pdf, .audio] }
    var hasThinkTags: Bool { true }

    /// OpenAI's key is not sent to any other server unless the definition says so.
    func defaultKeyVariable(at host: String) -> String? { host == "api.openai.com" ? "OPENAI_API_KEY" : nil }

    func chatPath(below directory: String) -> String {
        let suffix = "/chat/completions"
        return directory.hasSuffix(suffix)
            ? directory : (directory.isEmpty ? self.defaultDirectory : directory) + suffix
    }

    func cacheRates(with parameters: [String: JSONValue]) -> (read: Double, write: Double) {
        (1, self.isHosted ? CacheBreakpoints.writeRate(with: parameters) : 1)
    }

    func body(of request: ChatRequest, model: String, parameters: [String: JSONValue], quirks: Set<Quirk>)
        -> [String: JSONValue]
    {
        let messages = Self.messages(of: request, quirks)
        let breakpoints = CacheBreakpoints(in: messages, parameters: parameters)
        let written = messages.enumerated().map { breakpoints.marking(Self.json($1, quirks), at: $0, textType: "text") }
        var body: [String: JSONValue] = [
            "model": .string(model), "messages": .array(written), "stream": true,
            "stream_options": ["include_usage": true],
        ]
        if !request.tools.isEmpty {
            body["tools"] = .array(request.tools.map(\.functionJSON))
        } else if let schema = request.responseSchema {
            body["response_format"] = ["type": "json_schema", "json_schema": ["name": "answer", "schema": schema]]
        }
        body.merge(parameters) { _, configured in configured }
        return body.filter { $0.value != .null && $0.key != CacheBreakpoints.field }
    }

    /// A tool's result can hold only text, so the files of a round of calls follow it in a user's message.
    private static func messages(of request: ChatRequest, _ quirks: Set<Quirk>) -> [ChatMessage] {
        var messages = [ChatMessage]()
        var files = [ChatFile]()
        let alternates = quirks.contains(.alternatingRoles)
        let hasCallsAsText = quirks.contains(.callsAsText) && request.tools.isEmpty
        func add(_ message: ChatMessage) {
            if alternates || quirks.contains(.answerAfterTool), message.role == .user, messages.last?.role == .tool {
                messages.append(ChatMessage(.assistant, "OK."))
            }
            var message = message
            if alternates || hasCallsAsText, message.role != .tool, message.role == messages.last?.role {
                var earlier = messages.removeLast()
                earlier.append(message.content)
                message.content = earlier.content
                if let files = earlier.files { message.files = files + (message.files ?? []) }
            }
            messages.append(message)
        }
        for (index, var message) in request.messages.enumerated() {
            if hasCallsAsText { message = message.withCallsAsText }
            if message.role == .tool { files += message.files.take() ?? [] }
            add(message)
            guard !files.isEmpty, request.messages.dropFirst(index + 1).first?.role != .tool else { continue }
            add(ChatMessage(.user, "The tools returned \(files.map(\.label).joined(separator: ", ")).", files: files))
            files = []
        }
        return messages
    }

    private static func json(_ message: ChatMessage, _ quirks: Set<Quirk>) -> JSONValue {
        let parts = message.reasoning?.parts ?? []
        let calls = message.toolCalls ?? []
        // Mistral and others refuse an empty answer, and many templates refuse two user's messages in a row.
        let isEmpty = message.role == .assistant && calls.isEmpty && message.content.allSatisfy(\.isWhitespace)
        let text = JSONValue.string(isEmpty ? "(no answer)" : message.content)
        var json: [String: JSONValue] = ["role": .string(message.role.rawValue), "content": text]
        json["tool_call_id"] = message.toolCallID.map(JSONValue.string)
        if quirks.contains(.noBlankTexts), message.content.isEmpty, !calls.isEmpty { json["content"] = .null }

        let thoughts = parts.filter { $0["type"] == "thinking" }.map { part -> JSONValue in
            var chunk = part.object ?? JSONObject()
            chunk["thinking"] = [["type": "text", "text": part["thinking"] ?? ""]]
            return .object(chunk)
        }
        let files = (message.files ?? []).map { self.part($0, quirks) }
        if !thoughts.isEmpty || !files.isEmpty {
            json["content"] = .array(thoughts + (text == "" ? [] : [["type": "text", "text": text]]) + files)
        }
        for part in parts where part["type"] == nil && part["place"] == nil {
            json.merge(part.object?.dictionary ?? [:]) { own, _ in own }
        }
        if case let details = parts.filter({ $0["type"] != nil && $0["type"] != "thinking" }), !details.isEmpty {
            json["reasoning_details"] = .array(details)
        }
        if message.role == .assistant, quirks.contains(.reasoningRequired), json["reasoning_content"] == nil {
            json["reasoning_content"] = " "
        }

        var extras = parts.filter { $0["place"] == "call" }.map { $0["extra_content"] }
        // Google's documented stand-in for the signature of a call that Gemini did not make.
        if extras.isEmpty, quirks.contains(.signatureRequired) {
            extras = [["google": ["thought_signature": "skip_thought_signature_validator"]]]
        }
        let written = calls.enumerated().map { index, call -> JSONValue in
            var json: [String: JSONValue] = [
                "id": .string(call.id), "type": "function",
                "function": ["name": .string(call.name), "arguments": .string(call.argumentText)],
            ]
            if index < extras.count { json["extra_content"] = extras[index] }
            return .object(json)
        }
        if !written.isEmpty { json["tool_calls"] = .array(written) }
        return .object(json)
    }

    private static func part(_ file: ChatFile, _ quirks: Set<Quirk>) -> JSONValue {
        if let format = file.audioFormat {
            return ["type": "input_audio", "input_audio": ["data": file.base64, "format": .string(format)]]
        }
        guard file.kind == .pdf, !quirks.contains(.documentsAsImages) else {
            return ["type": "image_url", "image_url": ["url": file.dataURL]]
        }
        return ["type": "file", "file": ["filename": .string(file.name), "file_data": file.dataURL]]
    }

    func notFound(_ message: String, model: String) -> AgentError {
        AgentError(
            .modelNotFound, message, hint: "check the model's name, and the endpoint, which usually ends in /v1")
    }
}
