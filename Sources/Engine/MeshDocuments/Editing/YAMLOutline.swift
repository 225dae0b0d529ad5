/// The text of one YAML document, and the range that each value has in it. Offsets count Unicode scalars.
struct YAMLOutline {
    struct Node {
        enum Content {
            case scalar(String)
            case alias
            /// An element of a list has no key.
            case entries([(key: Node?, value: Node)])
        }

        var content: Content
        var range: Range<Int>
        var anchor: String?
        /// In brackets or braces.
        var isFlow = false

        var entries: [(key: Node?, value: Node)] {
            if case .entries(let entries) = self.content { entries } else { [] }
        }
        var text: String? { if case .scalar(let text) = self.content { text } else { nil } }
    }

    let scalars: [Unicode.Scalar]
    private(set) var root: Node?
    private var lineStarts = [0]

    /// `DocumentParser` must have accepted the text, which bounds its depth.
    init(_ text: String) throws(DocumentError) {
        self.scalars = Array(text.unicodeScalars)
        // libyaml counts these as line breaks too.
        for (offset, scalar) in self.scalars.enumerated()
        where "\n\u{85}\u{2028}\u{2029}".unicodeScalars.contains(scalar) {
            self.lineStarts.append(offset + 1)
        }
        var text = text
        let outline = self
        let result = text.withUTF8 { bytes in
            Result { () throws(DocumentError) -> Node? in
                var events = unsafe YAMLEvents(bytes, firstLine: 0)
                guard case .documentStart = try events.next().event else { return nil }
                return try outline.node(from: &events)
            }
        }
        self.root = try result.get()
    }

    func startOfLine(at offset: Int) -> Int { self.scalars[..<offset].lastIndex(of: "\n").map { $0 + 1 } ?? 0 }

    func endOfLine(at offset: Int) -> Int { self.scalars[offset...].firstIndex(of: "\n") ?? self.scalars.count }

    func text(in range: Range<Int>) -> String { String(String.UnicodeScalarView(self.scalars[range])) }

    func replacing(_ range: Range<Int>, with text: String) -> String {
        self.text(in: 0..<range.lowerBound) + text + self.text(in: range.upperBound..<self.scalars.count)
    }

    private func offset(of place: Document.Place) -> Int {
        guard place.line <= self.lineStarts.count else { return self.scalars.count }
        return min(self.lineStarts[place.line - 1] + place.column - 1, self.scalars.count)
    }

    /// Nil at the end of a list or a mapping.
    private func node(from events: inout YAMLEvents) throws(DocumentError) -> Node? {
        let (event, place) = try events.next()
        let start = self.offset(of: place)
        var end = max(start, self.offset(of: events.end))
        switch event {
        case .scalar(let scalar, let anchor):
            // A block scalar's range includes the blank lines after it. Only those that it keeps belong to it.
            let limit = end
            while end > start, self.scalars[end - 1] == " " || self.scalars[end - 1] == "\n" { end -= 1 }
            if end < limit {
                let tail = scalar.text.unicodeScalars.reversed().prefix { $0 == "\n" || $0 == " " }
                let kept = tail.count { $0 == "\n" } - (tail.first == "\n" ? 1 : 0)
                end = min(limit, self.endOfLine(at: end))
                for _ in 0..<kept where end < limit { end = self.endOfLine(at: end + 1) }
            }
            return Node(content: .scalar(scalar.text), range: start..<end, anchor: anchor)
        case .alias: return Node(content: .alias, range: start..<end)
        case .sequence(let anchor), .mapping(let anchor):
            let isFlow = events.isFlow
            var entries: [(key: Node?, value: Node)] = []
            while let first = try self.node(from: &events) {
                if case .mapping = event, let value = try self.node(from: &events) {
                    entries.append((first, value))
                } else {
                    entries.append((nil, first))
                }
            }
            end = isFlow ? self.offset(of: events.end) : entries.last?.value.range.upperBound ?? end
            return Node(content: .entries(entries), range: start..<max(start, end), anchor: anchor, isFlow: isFlow)
        case .end, .documentStart, .documentEnd, .streamEnd: return nil
        }
    }
}
