internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshModels

/// The `messages` of a chat completion, with their images and files.
struct CompletionMessages {
    private(set) var earlier: [ChatMessage]
    let question: ChatMessage

    init(_ list: [JSONValue]) throws(MeshError) {
        self.earlier = []
        for (index, json) in list.enumerated() {
            self.earlier.append(try Self.message(json, at: index, isLast: index == list.count - 1))
        }
        guard let question = self.earlier.popLast(), question.role == .user else {
            throw MeshError(.invalidArgument, "'messages' must be a list that ends with a message of the role user")
        }
        self.question = question
    }

    private static func message(_ json: JSONValue, at index: Int, isLast: Bool) throws(MeshError) -> ChatMessage {
        let name = json["role"]?.string ?? ""
        guard let role = ChatMessage.Role(rawValue: ["developer": "system", "function": "tool"][name] ?? name) else {
            throw MeshError(
                .invalidArgument, "messages[\(index)].role must be system, developer, user, assistant or tool")
        }
        let content = json["content"] ?? .null
        if content == .null, role != .user { return ChatMessage(role, "") }
        if let text = content.string { return ChatMessage(role, text) }
        guard let parts = content.array else {
            throw MeshError(.invalidArgument, "messages[\(index)].content must be a string or a list of parts")
        }
        var (texts, files) = ([String](), [ChatFile]())
        for (position, part) in parts.enumerated() {
            if let text = (part["text"] ?? part["refusal"])?.string {
                texts.append(text)
                continue
            }
            do throws(MeshError) { files.append(try self.file(part, number: files.count + 1)) } catch {
                // Clients send the whole conversation again, so one refused part would end it for good.
                guard isLast else {
                    texts.append("[an attachment is left out: \(error.message)]")
                    continue
                }
                throw MeshError(
                    error.code, "messages[\(index)].content[\(position)]: \(error.message)", hint: error.hint)
            }
        }
        return ChatMessage(role, texts.joined(separator: "\n"), files: files)
    }

    private static func file(_ part: JSONValue, number: Int) throws(MeshError) -> ChatFile {
        switch part["type"]?.string {
        case "image_url"?:
            guard let url = (part["image_url"]?["url"] ?? part["image_url"])?.string, url.hasPrefix("data:") else {
                throw MeshError(.invalidArgument, "the node fetches no URLs", hint: "send the image as a data: URL")
            }
            return try ChatFile(data: url, name: nil, mediaType: nil, stem: "image-\(number)")
        case "file"?:
            guard let data = part["file"]?["file_data"]?.string else {
                throw MeshError(.invalidArgument, "the node has no uploaded files", hint: "send file.file_data")
            }
            return try ChatFile(
                data: data, name: part["file"]?["filename"]?.string, mediaType: nil, stem: "file-\(number)")
        case "input_audio"?:
            let name = "audio-\(number).\(part["input_audio"]?["format"]?.string ?? "wav")"
            return try ChatFile(
                data: part["input_audio"]?["data"]?.string ?? "", name: name, mediaType: nil, stem: name)
        default: throw MeshError(.invalidArgument, "a part's type is text, image_url, file or input_audio")
        }
    }
}
