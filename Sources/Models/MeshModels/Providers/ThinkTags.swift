internal import MeshRuns

/// Separates the reasoning from the answer in a text that begins with `<think>`, as it streams.
struct ThinkTags {
    private enum State: Equatable {
        case start
        case thought(closing: [UInt8])
        /// White space after the closing tag.
        case gap
        case answer
    }

    private static let tags = Wording.thinkTags.map { (opening: Array($0.0.utf8), closing: Array($0.1.utf8)) }
    /// The most white space that may precede the opening tag.
    private static let heldBytesMax = 64

    private var state = State.start
    /// What may still become a tag.
    private var held: [UInt8] = []
    /// The text began with an opening tag.
    private(set) var wasOpened = false

    var isInThought: Bool { if case .thought = self.state { true } else { false } }

    mutating func split(_ piece: String, isLast: Bool = false) -> (reasoning: String, text: String) {
        if self.state == .answer { return ("", piece) }
        self.held += piece.utf8
        if self.state == .start { self.open(isLast: isLast) }
        var reasoning = ""
        if case .thought(let closing) = self.state {
            let tag = self.held.firstRange(of: closing)
            let partial = isLast ? nil : (1..<closing.count).last { self.held.suffix($0) == closing.prefix($0) }
            let end = tag?.lowerBound ?? self.held.count - (partial ?? 0)
            reasoning = String(decoding: self.held[..<end], as: UTF8.self)
            self.held.removeFirst(tag?.upperBound ?? end)
            if tag != nil { self.state = .gap }
        }
        if self.state == .gap {
            self.held = Array(self.held.drop(while: Self.isSpace))
            if !self.held.isEmpty { self.state = .answer }
        }
        guard self.state == .answer else { return (reasoning, "") }
        defer { self.held = [] }
        return (reasoning, String(decoding: self.held, as: UTF8.self))
    }

    private mutating func open(isLast: Bool) {
        let start = self.held.drop(while: Self.isSpace)
        if let tag = Self.tags.first(where: { start.starts(with: $0.opening) }) {
            self.held = Array(start.dropFirst(tag.opening.count))
            self.state = .thought(closing: tag.closing)
            self.wasOpened = true
        } else if isLast || self.held.count > Self.heldBytesMax
            || !Self.tags.contains(where: { $0.opening.starts(with: start) })
        {
            self.state = .answer
        }
    }

    /// Divides a whole text whose opening tag was in the chat template.
    ///
    /// Such templates close the thought with a line of its own. A tag in a sentence or in a block of code is text, and
    /// so is any tag in a conversation that mentions it.
    static func splitUnopened(_ text: String, after messages: [ChatMessage]) -> (reasoning: String, text: String)? {
        let bytes = Array(text.utf8)
        let tags = Self.tags[0]
        guard bytes.contains(UInt8(ascii: "<")), let tag = bytes.firstRange(of: tags.closing) else { return nil }
        let before = bytes[..<tag.lowerBound]
        let after = bytes[tag.upperBound...]
        guard before.last ?? 0x0A == 0x0A, after.first ?? 0x0A == 0x0A, before.firstRange(of: tags.opening) == nil,
            before.ranges(of: "```".utf8).count.isMultiple(of: 2),
            messages.allSatisfy({ $0.content.utf8.firstRange(of: tags.closing) == nil })
        else { return nil }
        return (String(decoding: before, as: UTF8.self), String(decoding: after.drop(while: isSpace), as: UTF8.self))
    }

    private static func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || (0x09...0x0D).contains(byte) }
}
