internal import MeshAPI

/// What one JSON object of a response adds to the reply.
struct ReplyDelta {
    /// A tool call, or a piece of one.
    struct Call {
        var index: Int?
        var id: String
        var name: String
        var arguments: String
        var isWhole: Bool

        init(_ json: JSONValue, isWhole: Bool) {
            self.index = json["index"]?.integer
            self.id = json["id"]?.string ?? ""
            self.name = json["function"]?["name"]?.string ?? ""
            // Ollama and older versions of TGI send an object.
            self.arguments = json["function"]?["arguments"].flatMap { $0 == .null ? nil : $0.text } ?? ""
            self.isWhole = isWhole
        }
    }

    var text = ""
    var calls: [Call] = []
    var tokensIn: Int?
    var tokensOut: Int?
    /// The answer is complete. Usage may still follow.
    var isLast = false
    /// The answer ended at the token limit.
    var isTruncated = false
    var isFiltered = false
    var error: JSONValue?
}

/// Assembles a reply from its deltas, within the size that a step can record.
struct ReplyBuilder {
    static let bytesMax = 192 << 10
    static let callsMax = 128

    private(set) var text = ""
    private(set) var usage = Usage()
    private(set) var isTruncated = false
    private var calls: [ReplyDelta.Call] = []
    private var bytes = 0

    var toolCalls: [ToolCall] {
        self.calls.map {
            ToolCall(id: $0.id, name: $0.name, arguments: $0.arguments.allSatisfy(\.isWhitespace) ? "{}" : $0.arguments)
        }
    }

    mutating func add(_ delta: ReplyDelta) throws(ModelFailure) {
        self.text += delta.text
        if delta.isTruncated { self.isTruncated = true }
        self.bytes += delta.text.utf8.count
        for piece in delta.calls where !(piece.id.isEmpty && piece.name.isEmpty && piece.arguments.isEmpty) {
            self.add(piece)
            guard self.calls.count <= Self.callsMax else { throw .tooLarge("\(Self.callsMax) tool calls") }
        }
        guard self.bytes <= Self.bytesMax else { throw .tooLarge("\(Self.bytesMax >> 10) KiB") }
        // Some servers repeat running totals in every chunk.
        if let tokens = delta.tokensIn, tokens > 0 { self.usage.tokensIn = tokens }
        if let tokens = delta.tokensOut, tokens > 0 { self.usage.tokensOut = tokens }
    }

    private mutating func add(_ piece: ReplyDelta.Call) {
        self.bytes += piece.arguments.utf8.count
        guard let position = self.position(continuedBy: piece) else {
            self.bytes += piece.id.utf8.count + piece.name.utf8.count
            return self.calls.append(piece)
        }
        self.calls[position].arguments += piece.arguments
        // Some servers repeat the id and the name in every piece.
        for field in [\ReplyDelta.Call.id, \.name] where self.calls[position][keyPath: field].isEmpty {
            self.calls[position][keyPath: field] = piece[keyPath: field]
            self.bytes += piece[keyPath: field].utf8.count
        }
    }

    /// Pieces belong together by index. Where servers omit the index or always send 0, a name with a new id starts a call.
    private func position(continuedBy piece: ReplyDelta.Call) -> Int? {
        guard !piece.isWhole,
            let position = self.calls.lastIndex(where: { piece.index == nil || $0.index == piece.index })
        else { return nil }
        let call = self.calls[position]
        guard !piece.name.isEmpty, !call.name.isEmpty else { return position }
        let isSameCall = piece.id.isEmpty ? piece.index != nil : piece.id == call.id
        return isSameCall ? position : nil
    }
}
