internal import MeshAPI
internal import MeshCore
internal import MeshRuns

// Rewrites what servers refuse for its form alone. Only the request changes, never the stored conversation.
extension ChatMessage {
    private static let nameLengthMax = 64
    private static let shortIDLength = 9

    /// A model may call a tool that does not exist, by a name that no provider takes back.
    mutating func respellNames(besides tools: [ToolDescription]) {
        func respelled(_ name: String) -> String {
            guard !tools.contains(where: { $0.name == name }) else { return name }
            let allowed = name.unicodeScalars.prefix(Self.nameLengthMax).map { scalar -> Character in
                let character = Character(scalar)
                return character.isLetterOrDigit || character == "-" ? character : "_"
            }
            return allowed.isEmpty ? "unnamed" : String(allowed)
        }
        self.toolName = self.toolName.map(respelled)
        self.toolCalls = self.toolCalls?.map { ToolCall(id: $0.id, name: respelled($0.name), arguments: $0.arguments) }
    }

    /// Nine letters and digits are an id that every server takes.
    mutating func shortenCallIDs() {
        func shortened(_ id: String) -> String {
            if id.utf8.count == Self.shortIDLength, id.allSatisfy(\.isLetterOrDigit) { return id }
            return String(String(sipHash24(id.utf8, key: (0, 0)) | 1 << 63, radix: 36).suffix(Self.shortIDLength))
        }
        self.toolCallID = self.toolCallID.map(shortened)
        self.toolCalls = self.toolCalls?.map { ToolCall(id: shortened($0.id), name: $0.name, arguments: $0.arguments) }
    }

    mutating func fillBlankText() {
        guard self.role != .system, self.content.allSatisfy(\.isWhitespace) else { return }
        self.content = self.toolCalls == nil ? "(empty)" : ""
    }
}

extension Character {
    fileprivate var isLetterOrDigit: Bool { self.isASCII && (self.isLetter || self.isNumber) }
}
