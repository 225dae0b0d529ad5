/// The visible text of an HTML page, in one pass. Blocks become paragraphs, and the rows of a table become lines.
package struct HTMLText {
    /// What separates the next character from the text before it.
    private enum Gap: Comparable { case none, space, line, paragraph }

    private static let hidden: Set = ["script", "style", "template", "noscript", "svg", "iframe"]
    private static let lines: Set = ["br", "div", "dt", "dd", "li", "tr", "option", "caption", "figcaption", "summary"]
    private static let paragraphs: Set = [
        "address", "article", "aside", "blockquote", "body", "details", "dl", "fieldset", "figure", "footer", "form",
        "h1", "h2", "h3", "h4", "h5", "h6", "header", "hr", "main", "nav", "ol", "p", "pre", "section", "table",
        "title",
        "ul",
    ]

    private let html: [UInt8]
    private var index = 0
    private var text: [UInt8] = []
    private var gap = Gap.none
    /// A cell or a list item has begun, and its first block stays on its line.
    private var isAtStart = false
    private var isFirstCell = true
    private var isPreformatted = false
    /// The counter of each open list; nil for one without numbers.
    private var lists: [ListCounter?] = []

    private init(_ html: [UInt8]) { self.html = html }

    /// The page is in UTF-8.
    package static func of(_ html: [UInt8]) -> String {
        var page = HTMLText(html)
        while page.index < html.count { page.advance() }
        return String(decoding: page.text, as: UTF8.self)
    }

    /// The encoding that the page declares, in lower case.
    static func charset(of html: [UInt8]) -> String? {
        let head = html.prefix(1_024).map(Self.lowercased)
        guard let start = head.firstRange(of: "charset=".utf8)?.upperBound else { return nil }
        let name = head[start...].drop { "\"' ".utf8.contains($0) }.prefix { Self.isNameByte($0) || $0 == 0x5F }
        return name.isEmpty ? nil : String(decoding: name.prefix(32), as: UTF8.self)
    }

    private mutating func advance() {
        let byte = self.html[self.index]
        self.index += 1
        if byte == UInt8(ascii: "<"), self.readMarkup() { return }
        if byte == UInt8(ascii: "&"), let (scalar, length) = HTMLEntity.read(self.html[self.index...]) {
            self.index += length
            // A soft hyphen would split its word.
            if scalar != "\u{AD}" { for byte in (scalar == "\u{A0}" ? " " : scalar).utf8 { self.add(byte) } }
        } else {
            self.add(byte)
        }
    }

    private mutating func add(_ byte: UInt8) {
        guard byte > 0x20 || self.isPreformatted else {
            self.gap = max(self.gap, .space)
            return
        }
        if self.gap != .none, !self.text.isEmpty {
            self.text += self.gap == .space ? [0x20] : self.gap == .line ? [0x0A] : [0x0A, 0x0A]
        }
        self.gap = .none
        self.isAtStart = false
        self.text.append(byte)
    }

    private mutating func begin(with marker: String) {
        for byte in marker.utf8 { self.add(byte) }
        self.isAtStart = true
    }

    /// Reads what follows a `<`. Returns false if that was only text.
    private mutating func readMarkup() -> Bool {
        let rest = self.html[self.index...]
        if rest.first == UInt8(ascii: "!") || rest.first == UInt8(ascii: "?") {
            self.skip(past: rest.starts(with: "!--".utf8) ? "-->" : ">")
            return true
        }
        let isEnd = rest.first == UInt8(ascii: "/")
        let word = rest.dropFirst(isEnd ? 1 : 0).prefix(while: Self.isNameByte).map(Self.lowercased)
        guard let first = word.first, 0x61...0x7A ~= first else { return false }
        let name = String(decoding: word, as: UTF8.self)
        let attributes = self.readAttributes(keeps: name == "ol" || name == "li")
        if isEnd {
            self.end(name)
        } else if Self.hidden.contains(name), self.html[self.index - 2] != UInt8(ascii: "/") {
            self.skip(past: "</" + name)
            self.skip(past: ">")
        } else {
            self.start(name, attributes)
        }
        return true
    }

    private mutating func start(_ name: String, _ attributes: [String: String]) {
        if name == "li" || name == "tr" { self.isAtStart = false }
        self.separate(name)
        switch name {
        case "tr": self.isFirstCell = true
        case "td", "th":
            if !self.isFirstCell, !self.isAtStart { self.gap = .space }
            self.begin(with: self.isFirstCell ? "" : "| ")
            self.isFirstCell = false
        case "ol", "ul": self.lists.append(name == "ol" ? ListCounter(attributes) : nil)
        case "li":
            let counted = self.lists.isEmpty ? nil : self.lists[self.lists.count - 1]?.next(attributes)
            // `read_document.py` states markers that HTML cannot count, such as 2.1.
            let stated = Self.of((attributes["data-marker"] ?? "").utf8.filter { $0 != UInt8(ascii: "<") })
            self.begin(with: (stated.isEmpty ? counted ?? "-" : stated) + " ")
        case "pre": self.isPreformatted = true
        // Otherwise 10<sup>2</sup> would read as 102.
        case "sup": self.add(UInt8(ascii: "^"))
        case "button", "label", "img", "input": self.gap = max(self.gap, .space)
        default: break
        }
    }

    private mutating func end(_ name: String) {
        if name == "ol" || name == "ul" { _ = self.lists.popLast() }
        if name == "pre" { self.isPreformatted = false }
        if ["ol", "ul", "table"].contains(name) { self.isAtStart = false }
        self.separate(name)
    }

    private mutating func separate(_ name: String) {
        guard !self.isAtStart else { return }
        self.gap = max(
            self.gap, Self.paragraphs.contains(name) ? .paragraph : Self.lines.contains(name) ? .line : .none)
    }

    /// To the end of the tag. A quoted value may contain `>`.
    private mutating func readAttributes(keeps: Bool) -> [String: String] {
        var (quote, previous): (UInt8?, UInt8) = (nil, 0)
        var words = [[UInt8]]()
        var isAfterGap = true
        while self.index < self.html.count {
            let byte = self.html[self.index]
            self.index += 1
            if byte == quote {
                quote = nil
                isAfterGap = true
            } else if quote == nil, byte == UInt8(ascii: ">") {
                break
            } else if quote == nil, previous == UInt8(ascii: "="),
                byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'")
            {
                quote = byte
            } else if quote == nil, byte <= 0x20 {
                isAfterGap = previous != UInt8(ascii: "=")
            } else if keeps, words.count < 64 {
                if words.isEmpty || isAfterGap && byte != UInt8(ascii: "=") { words.append([]) }
                words[words.count - 1].append(byte)
                isAfterGap = false
            }
            if byte > 0x20 { previous = byte }
        }
        return words.reduce(into: [:]) { attributes, word in
            let name = word.prefix { $0 != UInt8(ascii: "=") }.map(Self.lowercased)
            attributes[String(decoding: name, as: UTF8.self)] = String(
                decoding: word.dropFirst(name.count + 1), as: UTF8.self)
        }
    }

    private mutating func skip(past ending: String) {
        let ending = Array(ending.utf8)
        while self.index < self.html.count {
            if self.html[self.index] == ending[0],
                self.html[self.index...].lazy.map(Self.lowercased).starts(with: ending)
            {
                self.index += ending.count
                return
            }
            self.index += 1
        }
    }

    private static func lowercased(_ byte: UInt8) -> UInt8 { byte >= 0x41 && byte <= 0x5A ? byte + 0x20 : byte }

    private static func isNameByte(_ byte: UInt8) -> Bool {
        HTMLEntity.isAlphanumeric(byte) || byte == UInt8(ascii: "-")
    }
}
