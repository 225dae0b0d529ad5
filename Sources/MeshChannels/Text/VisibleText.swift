/// Removes from Markdown what a forge's page does not show, so that a model gets no more than a person has read.
///
/// It keeps code as it is. Where a page may or may not take something for code, it is treated as markup.
struct VisibleText {
    /// A page shows nothing between these tags.
    private static let hiddenElements = [
        "script", "style", "title", "iframe", "noembed", "noframes", "noscript", "object", "template", "video", "audio",
    ]
    /// Comments, declarations and the like, by their start and their end.
    private static let hiddenSpans = [("<!--", "-->"), ("<![CDATA[", "]]>"), ("<?", "?>"), ("<!", ">")]

    private let bytes: [UInt8]
    private var place = 0
    private var shown: [UInt8] = []
    /// The ends that the rest of the text lacks, so that no search for them is repeated.
    private var missing: Set<String> = []
    /// Backticks make no code in a block of HTML, which lasts until a blank line or its closing tag.
    private var html: (isOpen: Bool, end: Int) = (false, 0)
    /// A span of code may have begun on an earlier line of the paragraph.
    private var hasLooseBacktick = false
    /// After a fence in a list or a quotation, it is unknown whether the next one opens or closes a block.
    private var knowsBlocks = true

    static func of(_ markdown: String) -> String {
        var scanner = VisibleText(bytes: Array(markdown.markdownLines.joined(separator: "\n").utf8))
        while scanner.place < scanner.bytes.count { scanner.readLine() }
        return Self.withoutHiddenCharacters(String(decoding: scanner.shown, as: UTF8.self))
    }

    /// A title is not Markdown.
    static func ofTitle(_ title: String) -> String { Self.withoutHiddenCharacters(title.replacing("\n", with: " ")) }

    static func hides(_ scalar: Unicode.Scalar) -> Bool {
        scalar.properties.isDefaultIgnorableCodePoint
            || scalar.properties.generalCategory == .control && !"\n\r\t".unicodeScalars.contains(scalar)
    }

    /// One joiner or selector after a character outside ASCII belongs to the spelling of a word or an emoji.
    private static func withoutHiddenCharacters(_ text: String) -> String {
        var result = String.UnicodeScalarView()
        for scalar in text.unicodeScalars {
            let mayJoin = result.last.map { !$0.isASCII && !Self.hides($0) } ?? false
            if !Self.hides(scalar) || mayJoin && [0x200C, 0x200D, 0xFE0F].contains(scalar.value) {
                result.append(scalar)
            }
        }
        return String(result)
    }

    private init(bytes: [UInt8]) { self.bytes = bytes }

    private var lineEnd: Int { self.bytes[self.place...].firstIndex(of: 0x0A) ?? self.bytes.count }
    private var line: Substring { String(decoding: self.bytes[self.place..<self.lineEnd], as: UTF8.self)[...] }
    private var isInHTML: Bool { self.html.isOpen || self.place < self.html.end }

    private mutating func keep(upTo end: Int) {
        let end = min(end, self.bytes.count)
        self.shown += self.bytes[self.place..<end]
        self.place = end
    }

    // MARK: Lines

    private mutating func readLine() {
        let line = self.line
        // What begins a line of a quotation or a list is in effect at the start of the line.
        let content = line.drop { " \t>*+-.)0123456789".contains($0) }
        if line.allSatisfy({ $0 == " " || $0 == "\t" || $0 == ">" }) {
            (self.html.isOpen, self.hasLooseBacktick) = (false, false)
        }
        if self.knowsBlocks, !self.isInHTML, let fence = CodeFence(line), fence.indentation < 4 {
            return self.readCode(fence)
        }
        if let fence = CodeFence(content) {
            // What follows the marks is hidden if they do open a block.
            self.keep(upTo: self.lineEnd - fence.info.utf8.count)
            self.place = self.lineEnd
            self.knowsBlocks = false
        } else if self.skipDefinition(content) {
            return
        } else if content.hasPrefix("<") {
            self.html.isOpen = !content.hasPrefix("<!--") || self.html.isOpen
            self.hasLooseBacktick = true
            for name in ["pre", "textarea"] where content.lowercased().hasPrefix("<" + name) {
                self.html.end = self.find("</\(name)>", from: self.place) ?? self.bytes.count
            }
        }
        let start = self.lineEnd - content.utf8.count
        while self.place < self.bytes.count, self.bytes[self.place] != 0x0A {
            self.readInline(isFirst: self.place == start)
        }
        self.keep(upTo: self.place + 1)
    }

    private mutating func readCode(_ fence: CodeFence) {
        let language = fence.info.drop { $0 == " " }.prefix { !$0.isWhitespace }
        self.keep(upTo: self.lineEnd - fence.info.utf8.count)
        if language.utf8.count <= 16 { self.shown += language.utf8 }
        self.place = self.lineEnd
        self.keep(upTo: self.place + 1)
        while self.place < self.bytes.count {
            let line = self.line
            // A list that has the block would end here.
            if !line.isEmpty, line.prefix(fence.indentation).contains(where: { $0 != " " }) {
                self.knowsBlocks = false
                return
            }
            self.keep(upTo: self.lineEnd + 1)
            guard fence.isClosed(by: line) else { continue }
            if fence.indentation > 0, line.prefix(while: { $0 == " " }).count != fence.indentation {
                self.knowsBlocks = false
            }
            return
        }
    }

    /// Skips `[NAME]: ADDRESS "TITLE"`. Only the address of a link that the text uses is kept.
    private mutating func skipDefinition(_ content: Substring) -> Bool {
        guard content.hasPrefix("["), let close = content.firstIndex(of: "]"), content[close...].hasPrefix("]:") else {
            return false
        }
        let start = self.lineEnd - content.utf8.count
        let name = String(content[...close])
        var cursor = MarkupCursor(bytes: self.bytes, place: start + name.utf8.count + 1)
        let address = cursor.readAddress()
        let afterAddress = cursor
        if !cursor.skipTitle() || !cursor.isAtLineEnd { cursor = afterAddress }
        // A footnote has any text, and is shown only if something refers to it.
        let isFootnote = name.hasPrefix("[^")
        guard isFootnote || cursor.isAtLineEnd && !address.isEmpty else { return false }
        let isUsed = self.shown.suffix(8_192).contains(name.utf8)
        if isFootnote, isUsed { return false }
        if isUsed { self.shown += "\(name): ".utf8 + address + [0x0A] }
        self.place = isFootnote ? self.find("\n\n", from: start) ?? self.bytes.count : cursor.place
        self.place = min(self.lineEnd + 1, self.bytes.count)
        return true
    }

    // MARK: Within a line

    private mutating func readInline(isFirst: Bool) {
        let rest = self.bytes[self.place...]
        switch Unicode.Scalar(self.bytes[self.place]) {
        case "\\" where !self.isInHTML && rest.dropFirst().first != 0x0A: self.keep(upTo: self.place + 2)
        case "`": self.readSpan()
        case "<":
            guard let end = self.endOfHTML(isFirst: isFirst) else { return self.keep(upTo: self.place + 1) }
            self.place = end
        case "!" where rest.starts(with: "![".utf8):
            guard let end = self.find("](", from: self.place),
                self.bytes[self.place..<end].firstRange(of: [0x0A, 0x0A]) == nil
            else { return self.keep(upTo: self.place + 1) }
            self.shown += "![image".utf8
            self.place = end
        case "]" where rest.starts(with: "](".utf8):
            var cursor = MarkupCursor(bytes: self.bytes, place: self.place + 2)
            let address = cursor.readAddress()
            guard cursor.skipTitle(), cursor.skip(")") else { return self.keep(upTo: self.place + 1) }
            self.shown += "](".utf8 + address + ")".utf8
            self.place = cursor.place
        default: self.keep(upTo: self.place + 1)
        }
    }

    private mutating func readSpan() {
        let tick = UInt8(ascii: "`")
        let count = self.bytes[self.place...].prefix { $0 == tick }.count
        var next = self.place + count
        // A bar ends a cell of a table, also inside backticks.
        while !self.isInHTML, !self.hasLooseBacktick, next < self.bytes.count,
            ![0x0A, UInt8(ascii: "|")].contains(self.bytes[next])
        {
            let run = self.bytes[next...].prefix { $0 == tick }.count
            if run == count { return self.keep(upTo: next + run) }
            next += max(run, 1)
        }
        self.hasLooseBacktick = true
        self.keep(upTo: self.place + count)
    }

    /// The place after the comment, tag or hidden element that begins here. Nil if the bracket is text.
    private mutating func endOfHTML(isFirst: Bool) -> Int? {
        let rest = self.bytes[self.place...]
        // A block of HTML hides even what is never closed.
        let unclosed = isFirst || self.isInHTML ? self.bytes.count : nil
        if let (_, end) = Self.hiddenSpans.first(where: { rest.starts(with: $0.0.utf8) }) {
            return self.find(end, from: self.place + 2).map { $0 + end.utf8.count } ?? unclosed
        }
        var cursor = MarkupCursor(bytes: self.bytes, place: self.place + 1)
        let isClosing = cursor.skip("/")
        guard let name = cursor.readTagName() else { return nil }
        guard cursor.skipAttributes() else {
            return self.isInHTML ? self.find(">", from: self.place).map { $0 + 1 } ?? unclosed : nil
        }
        guard !isClosing, Self.hiddenElements.contains(name) else { return cursor.place }
        return self.find("</\(name)", from: cursor.place) ?? self.bytes.count
    }

    /// The first place of a text, which is given in lower case.
    private mutating func find(_ text: String, from start: Int) -> Int? {
        guard !self.missing.contains(text) else { return nil }
        let wanted = Array(text.utf8)
        let found = self.bytes.indices.dropFirst(start).first { index in
            self.bytes[index...].starts(with: wanted) { $0 == $1 || $0 | 0x20 == $1 && (0x41...0x5A).contains($0) }
        }
        if found == nil { self.missing.insert(text) }
        return found
    }
}
