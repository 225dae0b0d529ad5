internal import MeshAPI
internal import MeshRuns

/// Assembles a reply from its deltas, within the size that a step can record.
struct ReplyBuilder {
    static let bytesMax = 192 << 10
    static let callsMax = 128
    private static let reasoningBytesMax = 8 << 20
    private static let partsMax = 1_024

    private(set) var text = ""
    private(set) var usage = Usage()
    private(set) var isTruncated = false
    private var calls: [ReplyDelta.Call] = []
    private var parts: [ReplyDelta.Part] = []
    private var bytes = 0
    private var reasoningBytes = 0

    var hasOutput: Bool { self.bytes + self.reasoningBytes > 0 }

    /// At the token limit the last call is cut off, even if it looks whole: servers send it blank, or repair its JSON.
    var toolCalls: [ToolCall] {
        self.calls.enumerated().map { index, piece in
            var call = ToolCall(id: piece.id, name: piece.name, arguments: piece.arguments)
            if self.isTruncated, index == self.calls.count - 1 || call.argumentObject == nil {
                call.arguments = ToolCall.cutArguments
            }
            if call.arguments.allSatisfy(\.isWhitespace) { call.arguments = "{}" }
            return call
        }
    }

    /// Nil if the server wants nothing back.
    func reasoning(from origin: String) -> Reasoning? {
        var parts = self.parts.contains(where: \.isWanted) ? self.parts : []
        if self.calls.contains(where: { $0.extra != nil }) {
            parts += self.calls.map { .init(place: .call, fields: $0.extra.map { ["extra_content": $0] } ?? [:]) }
        }
        return parts.isEmpty ? nil : Reasoning(origin: origin, parts: parts.map(\.json))
    }

    mutating func removeText() {
        self.bytes -= self.text.utf8.count
        self.text = ""
    }

    mutating func add(_ delta: ReplyDelta) throws(ModelFailure) {
        self.text += delta.text
        if delta.ending == .tokenLimit { self.isTruncated = true }
        self.bytes += delta.text.utf8.count
        for piece in delta.calls
        where !(piece.id.isEmpty && piece.name.isEmpty && piece.arguments.isEmpty && piece.extra == nil) {
            self.add(piece)
            self.reasoningBytes += piece.extra?.json.utf8.count ?? 0
            guard self.calls.count <= Self.callsMax else { throw .tooLarge("\(Self.callsMax) tool calls") }
        }
        guard self.bytes <= Self.bytesMax else { throw .tooLarge("\(Self.bytesMax >> 10) KiB") }
        if delta.parts.isEmpty { self.reasoningBytes += delta.reasoning.utf8.count }
        for piece in delta.parts {
            self.add(piece)
            guard self.parts.count <= Self.partsMax else { throw .tooLarge("\(Self.partsMax) blocks") }
        }
        guard self.reasoningBytes <= Self.reasoningBytesMax else {
            throw .tooLarge("\(Self.reasoningBytesMax >> 20) MiB of reasoning")
        }
        // Some servers repeat running totals in every chunk.
        self.usage.tokensIn = max(self.usage.tokensIn, delta.usage.tokensIn)
        if delta.usage.tokensOut > 0 { self.usage.tokensOut = delta.usage.tokensOut }
        if let tokens = delta.usage.tokensCached, tokens > 0 { self.usage.tokensCached = tokens }
        if let tokens = delta.usage.tokensCacheWrite, tokens > 0 { self.usage.tokensCacheWrite = tokens }
        if let tokens = delta.usage.tokensReasoning, tokens > 0 { self.usage.tokensReasoning = tokens }
    }

    private mutating func add(_ piece: ReplyDelta.Part) {
        self.reasoningBytes += piece.texts.values.reduce(0) { $0 + $1.utf8.count }
        guard piece.slot != nil, let position = self.parts.lastIndex(where: { $0.slot == piece.slot }) else {
            self.reasoningBytes += JSON.encode(piece.fields).count
            return self.parts.append(piece)
        }
        for (key, value) in piece.fields where self.parts[position].fields[key] == nil {
            self.parts[position].fields[key] = value
            self.reasoningBytes += key.utf8.count + value.json.utf8.count
        }
        for (key, text) in piece.texts { self.parts[position].texts[key, default: ""] += text }
        self.parts[position].textBytes += piece.textBytes
    }

    private mutating func add(_ piece: ReplyDelta.Call) {
        self.bytes += piece.arguments.utf8.count
        guard let position = self.position(continuedBy: piece) else {
            self.bytes += piece.id.utf8.count + piece.name.utf8.count
            return self.calls.append(piece)
        }
        self.calls[position].arguments += piece.arguments
        if let extra = piece.extra { self.calls[position].extra = extra }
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
