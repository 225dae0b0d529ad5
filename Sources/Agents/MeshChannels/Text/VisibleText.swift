/// Removes from Markdown what a forge's page does not show, so that a model gets no more than a person has read.
///
/// It keeps code as it is. Where a page may or may not take something for code, it is treated as markup.
struct VisibleText {
    /// A page shows nothing between these tags. On Gitea, one that is never closed hides the rest.
    private static let hiddenElements = [
        "script", "style", "title", "iframe", "noembed", "noframes", "noscript", "nostyle", "object", "frame",
        "frameset",
    ]
    /// A page shows nothing between these tags if they are closed.
    private static let replacedElements = ["template", "video", "audio"]
    /// Comments, declarations and the like, by their start and their end.
    private static let hiddenSpans = [("<!--", "-->"), ("<![CDATA[", "]]>"), ("<?", "?>"), ("<!", ">")]

    private static let nameBytesMax = 24

    private let bytes: [UInt8]
    private var marks: MarkupIndex
    private var place = 0
    private var shown: [UInt8] = []
    /// Backticks make no code in a block of HTML, which lasts until a blank line or its closing tag.
    private var html: (isOpen: Bool, end: Int) = (false, 0)
    /// A span of code may have begun on an earlier line of the paragraph.
    private var hasLooseBacktick = false
    /// False once it is unknown whether a fence opens or closes a block.
    private var knowsBlocks = true
    /// A fence has come in a list or a quotation that has not ended yet.
    private var hasNestedFence = false
    /// After a list has begun, an indented line may belong to it and be no code.
    private var hasList = false
    private var previous = Line.blank
    /// What has made the scanner leave out the rest of the text.
    private var obstacle: String?

    private enum Line { case blank, indentedCode, prose, other }

    static func of(_ markdown: String) -> String {
        var scanner = VisibleText(bytes: Array(markdown.markdownLines.joined(separator: "\n").utf8))
        while scanner.place < scanner.bytes.count { scanner.readLine() }
        if let obstacle = scanner.obstacle {
            scanner.shown += "[The rest is left out, because the page may hide what follows \(obstacle).]".utf8
        }
        return Self.withoutHiddenCharacters(String(decoding: scanner.shown, as: UTF8.self))
    }

    /// A title is not Markdown.
    static func ofTitle(_ title: String) -> String {
        Self.withoutHiddenCharacters(title.split(whereSeparator: \.isNewline).joined(separator: " "))
    }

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

    private init(bytes: [UInt8]) {
        self.bytes = bytes
        self.marks = MarkupIndex(bytes)
    }

    private var lineEnd: Int { self.bytes[self.place...].firstIndex(of: 0x0A) ?? self.bytes.count }
    private var line: ArraySlice<UInt8> { self.bytes[self.place..<self.lineEnd] }
    private var isInHTML: Bool { self.html.isOpen || self.place < self.html.end }

    private mutating func keep(upTo end: Int) {
        let end = min(end, self.bytes.count)
        self.shown += self.bytes[self.place..<end]
        self.place = end
    }

    /// Moves past hidden markup. A page may take that for text, and then code or other markup may begin within it.
    private mutating func skip(upTo end: Int) {
        let skipped = self.bytes[self.place..<end]
        let isBlockComment = end <= self.html.end && skipped.starts(with: "<!--".utf8)
        if !isBlockComment, end < self.bytes.count {
            if Self.mayOpenSpan(skipped) { self.hasLooseBacktick = true }
            let laterLines = skipped.drop { $0 != 0x0A }
            if laterLines.has("```".utf8) || laterLines.has("~~~".utf8) { self.knowsBlocks = false }
            for start in skipped.indices where skipped[start] == UInt8(ascii: "<") {
                self.place = start
                guard self.endOfHTML(isFirst: false) ?? end > end else { continue }
                self.obstacle = self.obstacle ?? "a tag within other markup"
                self.place = self.bytes.count
                return
            }
        }
        self.place = end
    }

    /// False if the text has no backtick, or if each span of code that begins in it certainly ends in it.
    private static func mayOpenSpan(_ text: ArraySlice<UInt8>) -> Bool {
        let runs = text.split { $0 != UInt8(ascii: "`") }.map(\.count)
        guard !runs.isEmpty else { return false }
        // An escape, a line or a cell may part two backticks. So may markup, except for that which begins the text.
        guard !text.dropFirst(2).contains(where: "\\\n|<[(".utf8.contains) else { return true }
        return runs.reduce(0) { open, run in open == 0 ? run : open == run ? 0 : open } != 0
    }

    // MARK: Lines

    private mutating func readLine() {
        let line = self.line
        // What begins a line of a quotation or a list is in effect at the start of the line.
        let content = line.drop { " \t>*+-.)0123456789".utf8.contains($0) }
        let prefix = line[..<content.startIndex]
        let previous = self.previous
        self.previous = String(decoding: line.prefix(4), as: UTF8.self).first?.isLetter == true ? .prose : .other
        if line.allSatisfy(" \t".utf8.contains) {
            (self.html.isOpen, self.hasLooseBacktick, self.previous) = (false, false, .blank)
            return self.keep(upTo: self.lineEnd + 1)
        }
        if prefix.isEmpty { self.hasNestedFence = false }
        if line.starts(with: "    ".utf8) || line.first == 0x09, previous == .blank || previous == .indentedCode,
            !self.hasList, !self.isInHTML
        {
            self.previous = .indentedCode
            return self.keep(upTo: self.lineEnd + 1)
        }
        if prefix.contains(where: "*+-.)".utf8.contains)
            || ["[^", ":"].contains(where: { content.starts(with: $0.utf8) })
        {
            self.hasList = true
        }
        let isAtTop = CodeFence(line).map { $0.indentation < 4 } ?? false
        if let fence = CodeFence(content) {
            if isAtTop, self.knowsBlocks, !self.hasNestedFence, !self.isInHTML {
                return self.readCode(fence: CodeFence(line) ?? fence)
            }
            // What follows the marks is hidden if they do open a block.
            self.keep(upTo: fence.marks.endIndex)
            self.skip(upTo: line.endIndex)
            if isAtTop { self.knowsBlocks = false } else { self.hasNestedFence = true }
        } else if previous != .prose || !prefix.isEmpty, self.skipDefinition(content) {
            return
        } else if content.first == UInt8(ascii: "<") {
            self.html.isOpen = !content.starts(with: "<!--".utf8) || self.html.isOpen
            let ends = ["<!--": "-->", "<pre": "</pre>", "<textarea": "</textarea>"]
            for (start, end) in ends where self.marks.find(start, from: content.startIndex) == content.startIndex {
                let close = self.marks.find(end, from: self.place) ?? self.bytes.count
                self.html.end = max(self.html.end, self.marks.find("\n", from: close) ?? self.bytes.count)
            }
        }
        while self.place < self.bytes.count, self.bytes[self.place] != 0x0A {
            self.readInline(isFirst: self.place == content.startIndex)
        }
        self.keep(upTo: self.place + 1)
    }

    private mutating func readCode(fence: CodeFence) {
        let language = fence.info.drop { $0 == 0x20 }.prefix { $0 > 0x20 }
        self.keep(upTo: fence.marks.endIndex)
        if language.count <= 16 { self.shown += language }
        self.place = self.lineEnd
        self.keep(upTo: self.place + 1)
        while self.place < self.bytes.count {
            let line = self.line
            // A list that has the block would end here.
            if !line.isEmpty, line.prefix(fence.indentation).contains(where: { $0 != 0x20 }) {
                self.knowsBlocks = false
                return
            }
            self.keep(upTo: self.lineEnd + 1)
            guard fence.isClosed(by: line) else { continue }
            if fence.indentation > 0, line.prefix(while: { $0 == 0x20 }).count != fence.indentation {
                self.knowsBlocks = false
            }
            return
        }
    }

    /// Skips `[NAME]: ADDRESS "TITLE"`. Only the address of a link that the text uses is kept.
    private mutating func skipDefinition(_ content: ArraySlice<UInt8>) -> Bool {
        let start = content.startIndex
        guard let close = self.marks.closing[start], self.bytes[close...].starts(with: "]:".utf8) else { return false }
        let name = self.bytes[start...close]
        let end: Int
        if name.starts(with: "[^".utf8) {
            // A footnote has any text, and is shown only if something refers to it.
            guard name.contains(0x0A) || !self.isUsed(name) else { return false }
            end = self.marks.find("\n\n", from: start) ?? self.bytes.count
        } else {
            // A name has no brackets of its own.
            guard name.indices.dropFirst().allSatisfy({ self.marks.closing[$0] == nil }) else { return false }
            var cursor = MarkupCursor(bytes: self.bytes, place: close + 2)
            let address = cursor.readAddress()
            let afterAddress = cursor
            if !cursor.skipTitle() || !cursor.isAtLineEnd { cursor = afterAddress }
            guard cursor.isAtLineEnd, !address.isEmpty else { return false }
            if self.isUsed(name) { self.shown += Array(name) + ": ".utf8 + address + [0x0A] }
            end = cursor.place
        }
        self.skip(upTo: end)
        self.place = min(self.lineEnd + 1, self.bytes.count)
        return true
    }

    private func isUsed(_ name: ArraySlice<UInt8>) -> Bool { self.shown.suffix(8_192).has(name) }

    // MARK: Within a line

    private mutating func readInline(isFirst: Bool) {
        let rest = self.bytes[self.place...]
        switch Unicode.Scalar(self.bytes[self.place]) {
        case "\\" where !self.isInHTML && rest.dropFirst().first != 0x0A: self.keep(upTo: self.place + 2)
        case "`": self.readSpan()
        case "<":
            guard let end = self.endOfHTML(isFirst: isFirst) else { return self.keep(upTo: self.place + 1) }
            self.skip(upTo: end)
        case "!" where rest.starts(with: "![".utf8): self.readImage()
        case "[" where rest.starts(with: "[](".utf8):
            // A link without text has nothing to show.
            var cursor = MarkupCursor(bytes: self.bytes, place: self.place + 3)
            _ = cursor.readAddress()
            guard cursor.skipTitle(), cursor.skip(")") else { return self.keep(upTo: self.place + 1) }
            self.skip(upTo: cursor.place)
        case "]" where rest.starts(with: "][".utf8):
            // The name of a link's definition may be a whole sentence.
            guard let close = self.marks.closing[self.place + 1], close - self.place > Self.nameBytesMax,
                self.marks.find("]:", from: 0) != nil
            else { return self.keep(upTo: self.place + 1) }
            self.keep(upTo: self.place + 1)
            self.skip(upTo: close + 1)
        case "]" where rest.starts(with: "](".utf8):
            var cursor = MarkupCursor(bytes: self.bytes, place: self.place + 2)
            let address = cursor.readAddress()
            guard cursor.skipTitle(), cursor.skip(")") else { return self.keep(upTo: self.place + 1) }
            self.shown += "](".utf8 + address + ")".utf8
            self.skip(upTo: cursor.place)
        default: self.keep(upTo: self.place + 1)
        }
    }

    /// Leaves out the description of an image.
    private mutating func readImage() {
        guard var close = self.marks.closing[self.place + 1] else { return self.keep(upTo: self.place + 1) }
        // A bracket in code or in a tag does not end the description.
        if ["`", "<"].contains(where: { self.marks.find($0, from: self.place) ?? close < close }),
            let later = self.marks.find("](", from: close), later < self.marks.find("\n\n", from: close) ?? .max
        {
            close = later
        }
        guard
            ["](", "]["].contains(where: { self.bytes[close...].starts(with: $0.utf8) })
                || self.marks.find("]:", from: 0) != nil
        else { return self.keep(upTo: self.place + 1) }
        self.shown += "![image".utf8
        self.skip(upTo: close)
    }

    private mutating func readSpan() {
        let tick = UInt8(ascii: "`")
        let count = self.bytes[self.place...].prefix { $0 == tick }.count
        var next = self.place + count
        // A bar ends a cell of a table, also inside backticks.
        while !self.isInHTML, !self.hasLooseBacktick, next < self.bytes.count, self.bytes[next] != 0x0A,
            self.bytes[next] != UInt8(ascii: "|") || !self.marks.hasTable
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
            return self.marks.find(end, from: self.place + 2).map { $0 + end.utf8.count } ?? unclosed
        }
        var cursor = MarkupCursor(bytes: self.bytes, place: self.place + 1)
        let isClosing = cursor.skip("/")
        guard let name = cursor.readTagName() else { return nil }
        guard cursor.skipAttributes() else {
            return self.isInHTML ? self.marks.find(">", from: self.place).map { $0 + 1 } ?? unclosed : nil
        }
        guard !isClosing, (Self.hiddenElements + Self.replacedElements).contains(name) else { return cursor.place }
        if let end = self.marks.find("</\(name)", from: cursor.place) { return end }
        guard Self.hiddenElements.contains(name) else { return cursor.place }
        self.obstacle = "the tag \(name)"
        return self.bytes.count
    }
}
