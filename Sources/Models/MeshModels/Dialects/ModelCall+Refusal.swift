internal import MeshAPI
internal import MeshRuns

// Finds the part of a conversation that a server has refused, so that the caller can leave it out.
extension ModelCall.Request {
    /// Nil if leaving out a part of the conversation cannot help.
    func refusal(in failure: ModelFailure) -> Refusal? {
        // The filter has stopped an answer, and does not say whether the request has led to that.
        if case .filtered = failure { return Refusal(.unknown) }
        if failure.serverError?.isFiltered == true { return Refusal(.content) }
        guard let error = failure.refusal, !error.isAboutRequest, failure.status != 404 else { return nil }
        let named = self.elements(namedBy: error).reversed()
        if !self.files.isEmpty, failure.refusesFiles {
            let files = named.lazy.map(self.files(in:)).first { !$0.isEmpty }
            if files != nil || named.isEmpty { return Refusal(.file, naming: files ?? []) }
        }
        let parts = named.lazy.map(self.messages(in:)).first { !$0.isEmpty } ?? []
        if error.mentions(anyOf: Wording.refusedCall) { return Refusal(.call, naming: parts) }
        if !named.isEmpty || error.mentions(anyOf: Wording.refusedContent) { return Refusal(.content, naming: parts) }
        return failure.status == 500 ? nil : Refusal(.unknown)
    }

    /// The elements of the body's lists along a path such as `messages.3.content.1` or `input[3]`, the outermost first.
    private func elements(namedBy error: ServerError) -> [JSONValue] {
        let words = error.pathWords
        let start = words.indices.dropLast().first { self.body[words[$0]]?.array != nil && Int(words[$0 + 1]) != nil }
        guard let start, ["messages", "input"].contains(words[start]) else { return [] }
        var elements: [JSONValue] = []
        var value = JSONValue.object(self.body)
        for word in words[start...] {
            if let list = value.array {
                guard let index = Int(word), list.indices.contains(index) else { break }
                value = list[index]
                elements.append(value)
            } else {
                // A path may also name the type of a block, which is no member.
                value = value[word] ?? value
            }
        }
        return elements
    }

    private func files(in element: JSONValue) -> [Refusal.Part] {
        let strings = element.strings
        return self.messages.enumerated().flatMap { index, message in
            (message.files ?? []).filter { strings.contains($0.base64.text) || strings.contains($0.dataURL.text) }
                .map { Refusal.Part(message: index, file: $0.blob ?? $0.name) }
        }
    }

    private func messages(in element: JSONValue) -> [Refusal.Part] {
        let strings = element.strings
        func has(_ call: ToolCall) -> Bool { strings.contains(call.id) && strings.contains(call.name) }
        func has(_ message: ChatMessage) -> Bool {
            if message.toolCalls?.contains(where: has) == true { return true }
            let hasID = message.toolCallID.map(strings.contains) ?? !message.content.isEmpty
            return hasID && strings.contains(message.content)
        }
        return self.messages.indices.filter { has(self.messages[$0]) }.map { Refusal.Part(message: $0) }
    }
}

extension JSONValue {
    fileprivate var strings: [String] {
        switch self {
        case .string(let text): [text]
        case .array(let elements): elements.flatMap(\.strings)
        case .object(let members): members.flatMap { $0.value.strings }
        default: []
        }
    }
}
