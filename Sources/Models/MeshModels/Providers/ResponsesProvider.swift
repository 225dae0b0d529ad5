internal import MeshAPI
internal import MeshRuns

/// OpenAI's Responses API, `POST /v1/responses`. The server stores nothing, so each request has the whole conversation.
struct ResponsesProvider: Provider {
    var api: ProviderAPI { .responses }
    /// Parameters of chat completions, and where they go here.
    private static let moved: [(name: String, object: String?, key: String)] = [
        ("max_tokens", nil, "max_output_tokens"), ("max_completion_tokens", nil, "max_output_tokens"),
        ("reasoning_effort", "reasoning", "effort"), ("verbosity", "text", "verbosity"),
        ("response_format", "text", "format"),
    ]

    /// The same server's chat completions, which have the same address and key.
    let server: OpenAIProvider

    var defaultEndpoint: String? { self.server.defaultEndpoint }
    var defaultModel: String? { nil }
    var optionalFields: [String] { ["include", "response_format", "prompt_cache_key", CacheBreakpoints.field] }
    var keyHeader: String { self.server.keyHeader }
    var fileKinds: [ChatFile.Kind] { [.image, .pdf] }

    func defaultKeyVariable(at host: String) -> String? { self.server.defaultKeyVariable(at: host) }

    func chatPath(below directory: String) -> String {
        guard !directory.hasSuffix("/responses") else { return directory }
        return self.server.chatPath(below: directory).dropLast("chat/completions".count) + "responses"
    }

    /// Azure has this API only below `/openai/v1`, without a deployment or a version in the URL.
    static func endpoint(beside chat: Endpoint) -> Endpoint {
        guard let deployment = chat.directory.firstRange(of: "/openai/deployments/") else {
            return chat.replacingPath(chat.directory.dropLast("chat/completions".count) + "responses")
        }
        return chat.replacingPath(chat.directory[..<deployment.lowerBound] + "/openai/v1/responses").withoutQuery
    }

    func cacheRates(with parameters: [String: JSONValue]) -> (read: Double, write: Double) {
        self.server.cacheRates(with: parameters)
    }

    func body(of request: ChatRequest, model: String, parameters: [String: JSONValue], quirks: Set<Quirk>)
        -> [String: JSONValue]
    {
        let breakpoints = CacheBreakpoints(in: request.messages, parameters: parameters)
        let input = request.messages.enumerated().flatMap { index, message in
            Self.items(of: message).map { breakpoints.marking($0, at: index, textType: "input_text") }
        }
        var body: [String: JSONValue] = [
            "model": .string(model), "input": .array(input), "stream": true,
            "store": false, "include": ["reasoning.encrypted_content"],
        ]
        if !request.tools.isEmpty {
            // Strict mode is the default here, and would make every property required.
            body["tools"] = .array(
                request.tools.map {
                    [
                        "type": "function", "name": .string($0.name), "description": .string($0.description),
                        "parameters": $0.sentParameters, "strict": .bool($0.isStrict),
                    ]
                })
        } else if let schema = request.responseSchema {
            body["response_format"] = ["type": "json_schema", "name": "answer", "schema": schema, "strict": false]
        }
        body = body.merging(parameters) { _, configured in configured }.filter { $0.value != .null }
        body[CacheBreakpoints.field] = nil
        for name in ["response_format", "tool_choice"] { body[name] = body[name].map(Self.flattened) }
        for (name, object, key) in Self.moved {
            guard let value = body.removeValue(forKey: name) else { continue }
            var members = object.flatMap { body[$0]?.object } ?? JSONObject()
            members[key] = value
            body[object ?? key] = object == nil ? value : .object(members)
        }
        return body
    }

    /// Chat completions write `{"type": "x", "x": {"name": …}}` where this API has `{"type": "x", "name": …}`.
    private static func flattened(_ value: JSONValue) -> JSONValue {
        guard let type = value["type"]?.string, var members = value[type]?.object else { return value }
        members["type"] = .string(type)
        return .object(members)
    }

    private static func items(of message: ChatMessage) -> [JSONValue] {
        var content = JSONValue.string(message.content)
        if let files = message.files {
            let text: [JSONValue] = message.content.isEmpty ? [] : [["type": "input_text", "text": content]]
            content = .array(text + files.map(Self.part))
        }
        if message.role == .tool {
            return [["type": "function_call_output", "call_id": .string(message.toolCallID ?? ""), "output": content]]
        }
        guard message.role == .assistant else { return [["role": .string(message.role.rawValue), "content": content]] }
        // The server wants an item with an id only together with the reasoning before it.
        let hasReasoning = message.reasoning?.parts.contains { $0["type"] == "reasoning" } == true
        return message.blocks { text, place in
            var item: [String: JSONValue] = ["role": "assistant", "content": .string(text)]
            item["phase"] = place?["phase"]
            guard hasReasoning, let id = place?["id"] else { return .object(item) }
            let part: JSONValue = ["type": "output_text", "text": .string(text), "annotations": []]
            (item["type"], item["id"], item["status"], item["content"]) = ("message", id, "completed", [part])
            return .object(item)
        } call: { call, place in
            var item: [String: JSONValue] = [
                "type": "function_call", "call_id": .string(call.id), "name": .string(call.name),
                "arguments": .string(call.argumentText),
            ]
            if hasReasoning { item["id"] = place?["id"] }
            return .object(item)
        }
    }

    private static func part(_ file: ChatFile) -> JSONValue {
        guard file.kind == .pdf else { return ["type": "input_image", "image_url": file.dataURL, "detail": "auto"] }
        return ["type": "input_file", "filename": .string(file.name), "file_data": file.dataURL]
    }

    func delta(from json: [UInt8]) -> ReplyDelta? {
        guard let event = try? JSON.decode(JSONValue.self, from: json), event.object != nil else { return nil }
        var delta = ReplyDelta()
        switch event["type"]?.string {
        case "response.output_text.delta", "response.refusal.delta": delta.text = event["delta"]?.string ?? ""
        case "response.reasoning_summary_text.delta", "response.reasoning_text.delta":
            delta.reasoning = event["delta"]?.string ?? ""
        case "response.output_item.done": Self.add(event["item"] ?? .null, to: &delta)
        case "response.completed", "response.incomplete", "response.failed":
            Self.end(with: event["response"] ?? .null, &delta)
        case "error": delta.error = event["error"] ?? event
        case nil:
            for item in event["output"]?.array ?? [] {
                Self.add(item, to: &delta)
                if item["type"] == "message" { delta.text += Self.text(of: item) }
                if item["type"] == "reasoning" { delta.reasoning += Self.text(of: item) }
            }
            Self.end(with: event, &delta)
        default: break
        }
        return delta
    }

    private static func text(of item: JSONValue) -> String {
        ["summary", "content"].flatMap { item[$0]?.array ?? [] }.compactMap { ($0["text"] ?? $0["refusal"])?.string }
            .joined()
    }

    /// Takes an item that has ended. Only then is its encrypted content whole.
    private static func add(_ item: JSONValue, to delta: inout ReplyDelta) {
        func members(_ keys: String...) -> [String: JSONValue] {
            (item.object?.dictionary ?? [:]).filter { keys.contains($0.key) && $0.value != .null }
        }
        switch item["type"]?.string {
        case "reasoning" where item["encrypted_content"]?.string != nil || item["content"]?.array?.isEmpty == false:
            delta.parts.append(.init(fields: members("type", "id", "summary", "content", "encrypted_content")))
        case "compaction": delta.parts.append(.init(fields: members("type", "id", "encrypted_content")))
        case "message":
            var part = ReplyDelta.Part(place: .text, fields: members("id", "phase"))
            (part.textBytes, part.isWanted) = (Self.text(of: item).utf8.count, part.fields["phase"] != nil)
            delta.parts.append(part)
        case "function_call":
            var call = ReplyDelta.Call(["id": item["call_id"] ?? .null, "function": item], isWhole: true)
            if item["status"] == "incomplete" { call.arguments = ToolCall.cutArguments }
            delta.calls.append(call)
            delta.parts.append(.init(place: .call, fields: members("id")))
        default: break
        }
    }

    private static func end(with response: JSONValue, _ delta: inout ReplyDelta) {
        delta.error = response["error"].flatMap { $0 == .null ? nil : $0 }
        delta.ending = .init(reason: (response["incomplete_details"]?["reason"] ?? response["status"])?.string)
        guard let usage = response["usage"] else { return }
        delta.usage.tokensIn = usage["input_tokens"]?.integer ?? 0
        delta.usage.tokensOut = usage["output_tokens"]?.integer ?? 0
        delta.usage.tokensCached = usage["input_tokens_details"]?["cached_tokens"]?.integer
        delta.usage.tokensCacheWrite = usage["input_tokens_details"]?["cache_write_tokens"]?.integer
        delta.usage.tokensReasoning = usage["output_tokens_details"]?["reasoning_tokens"]?.integer
    }

    func notFound(_ message: String, model: String) -> AgentError { self.server.notFound(message, model: model) }
}
