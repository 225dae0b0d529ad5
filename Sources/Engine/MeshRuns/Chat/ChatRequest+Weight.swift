internal import MeshAPI

extension ChatRequest {
    /// About its bytes as JSON. It stands in for tokens, which only the model's server can count.
    package var weight: Int {
        let tools = self.tools.reduce(0) {
            $0 + 64 + $1.name.utf8.count + $1.description.utf8.count + size(of: $1.parameters)
        }
        return self.messages.reduce(tools + (self.responseSchema.map(size) ?? 0)) { $0 + $1.weight }
    }
}

extension ChatMessage {
    /// Its share of a request's `weight`. No text is read or encoded for it.
    package var weight: Int {
        var weight = 32 + self.content.utf8.count + (self.toolCallID?.utf8.count ?? 0)
        for call in self.toolCalls ?? [] {
            weight += 64 + call.id.utf8.count + call.name.utf8.count + call.arguments.utf8.count
        }
        for file in self.files ?? [] { weight += file.weight }
        for part in self.reasoning?.parts ?? [] { weight += size(of: part) }
        return weight
    }
}

extension ChatFile {
    /// The bytes of an image, a PDF or a recording say little about its tokens, so it counts as about a thousand.
    fileprivate var weight: Int {
        let isMedia = ["image/", "audio/", "video/", "application/pdf"].contains(where: self.mediaType.hasPrefix)
        guard let bytes = self.bytes, !isMedia || self.mediaType.hasSuffix("+xml"), !bytes.prefix(1_024).contains(0)
        else { return 4_000 }
        return bytes.count
    }
}

private func size(of value: JSONValue) -> Int {
    switch value {
    case .string(let text): text.utf8.count + 2
    case .array(let elements): elements.reduce(2) { $0 + size(of: $1) + 1 }
    case .object(let members): members.reduce(2) { $0 + $1.key.utf8.count + size(of: $1.value) + 4 }
    default: 4
    }
}
