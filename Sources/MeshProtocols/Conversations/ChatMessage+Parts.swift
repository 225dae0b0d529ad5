internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshKnowledge
internal import MeshRuns

// Messages with their images and files, as chat completions, the Responses API and AG-UI write them.
extension ChatMessage {
    /// - Parameters:
    ///   - place: names the message in errors.
    ///   - isLast: a part that cannot be read is refused. Clients send the whole conversation again, so in an earlier
    ///     message that would end it for good.
    init(_ json: JSONValue, at place: String, isLast: Bool) throws(MeshError) {
        let name = json["role"]?.string ?? ""
        guard let role = Role(rawValue: ["developer": "system", "function": "tool"][name] ?? name) else {
            throw MeshError(.invalidArgument, "\(place).role must be system, developer, user, assistant or tool")
        }
        try self.init(role, content: json["content"] ?? .null, at: place + ".content", isLast: isLast)
        if role == .tool { self.toolCallID = (json["tool_call_id"] ?? json["toolCallId"])?.string }
        let calls = ((json["tool_calls"] ?? json["toolCalls"])?.array ?? []).compactMap(ToolCall.init(inCompletion:))
        if role == .assistant, !calls.isEmpty { self.toolCalls = calls }
    }

    init(_ role: Role, content: JSONValue, at place: String, isLast: Bool) throws(MeshError) {
        self.init(role, content.string ?? "")
        guard content.string == nil, content != .null || role == .user else { return }
        guard let parts = content.array else {
            throw MeshError(.invalidArgument, "\(place) must be a string or a list of parts")
        }
        var texts = [String]()
        var files = [ChatFile]()
        for (position, part) in parts.enumerated() {
            if let text = (part["text"] ?? part["refusal"])?.string {
                texts.append(text)
                continue
            }
            do throws(MeshError) { files.append(try Self.file(part, number: files.count + 1)) } catch {
                guard isLast else {
                    texts.append("[an attachment is left out: \(error.message)]")
                    continue
                }
                throw MeshError(error.code, "\(place)[\(position)]: \(error.message)", hint: error.hint)
            }
        }
        self.init(role, texts.joined(separator: "\n"), files: files)
    }

    private static func file(_ part: JSONValue, number: Int) throws(MeshError) -> ChatFile {
        switch part["type"]?.string {
        case "image_url"?, "input_image"?:
            guard let url = (part["image_url"]?["url"] ?? part["image_url"])?.string, url.hasPrefix("data:") else {
                throw MeshError(.invalidArgument, "the node fetches no URLs", hint: "send the image as a data: URL")
            }
            return try ChatFile(data: url, name: nil, mediaType: nil, stem: "image-\(number)")
        case "file"?, "input_file"?:
            let file = part["file"] ?? part
            guard let data = file["file_data"]?.string else {
                throw MeshError(.invalidArgument, "the node has no uploaded files", hint: "send file_data")
            }
            return try ChatFile(data: data, name: file["filename"]?.string, mediaType: nil, stem: "file-\(number)")
        case "input_audio"?:
            let name = "audio-\(number).\(part["input_audio"]?["format"]?.string ?? "wav")"
            return try ChatFile(
                data: part["input_audio"]?["data"]?.string ?? "", name: name, mediaType: nil, stem: name)
        case "image"?, "audio"?, "video"?, "document"?, "binary"?:
            let source = part["source"] ?? part
            guard let data = (source["value"] ?? source["data"])?.string,
                source["type"] == "data" || source["type"] == "binary" || data.hasPrefix("data:")
            else {
                throw MeshError(.invalidArgument, "the node fetches no URLs", hint: "send a source of the type data")
            }
            return try ChatFile(
                data: data, name: part["filename"]?.string, mediaType: source["mimeType"]?.string,
                stem: "file-\(number)")
        default: throw MeshError(.invalidArgument, "the part is no text, image, file or audio")
        }
    }
}

extension ToolCall {
    init?(id: JSONValue?, function: JSONValue) {
        guard let id = id?.string, let name = function["name"]?.string else { return nil }
        self.init(id: id, name: name, arguments: function["arguments"]?.string ?? "{}")
    }

    /// A call of a custom tool becomes one of the function that stands for it.
    init?(inCompletion json: JSONValue) {
        guard json["type"] == "custom" else {
            self.init(id: json["id"], function: json["function"] ?? .null)
            return
        }
        let tool = ClientTool(.custom, in: json)
        guard let id = json["id"]?.string, !tool.name.isEmpty else { return nil }
        self = tool.call(id, in: json)
    }

    /// As chat completions and AG-UI write it.
    var functionCall: JSONValue {
        [
            "id": .string(self.id), "type": "function",
            "function": ["name": .string(self.name), "arguments": .string(self.arguments)],
        ]
    }

    /// Those that a run has ended with.
    static func all(in output: JSONValue) -> [ToolCall] {
        (output["tool_calls"]?.array ?? []).compactMap { ToolCall(id: $0["id"], function: $0) }
    }
}
