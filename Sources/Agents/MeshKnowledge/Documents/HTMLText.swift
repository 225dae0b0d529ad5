/// The visible text of an HTML page. Blocks become paragraphs, and the rows of a table become lines.
struct HTMLText {
    /// What separates the next character from the text before it.
    private enum Gap: Comparable { case none, space, line, paragraph }

    /// The position in a table.
    private struct Grid {
        var row = 0
        var column = 0
        /// The number of cells in the row's line so far.
        var written = 0
        /// By column, the first row that no cell from above covers.
        var freeRows: [Int: Int] = [:]
    }

    private static let hidden: Set = ["script", "style", "noscript", "noembed", "noframes", "svg", "iframe"]
    private static let roots: Set = ["html", "body"]
    private static let struck: Set = ["del", "s", "strike"]
    private static let lines: Set = ["br", "div", "dt", "dd", "li", "tr", "option", "caption", "figcaption", "summary"]
    private static let paragraphs: Set = [
        "address", "article", "aside", "blockquote", "body", "details", "dl", "fieldset", "figure", "footer", "form",
        "h1", "h2", "h3", "h4", "h5", "h6", "header", "hr", "main", "nav", "ol", "p", "pre", "section", "table",
        "title", "ul", "center", "dialog", "hgroup", "legend", "menu",
    ]

    private var text: [UInt8] = []
    private var gap = Gap.none
    /// A cell or a list item has begun, and its first block stays on its line.
    private var isAtStart = false
    private var tables: [Grid] = []
    private var isPreformatted = false
    /// The counter of each open list; nil for one without numbers.
    private var lists: [ListCounter?] = []

    /// The page is in UTF-8.
    static func of(_ html: [UInt8]) -> String {
        var page = HTMLText()
        HTMLTree.walk(html) { event in
            switch event {
            case .start(let name, let attributes):
                guard !Self.isHidden(name, attributes) else { return false }
                let isBlank = Self.style(of: attributes).contains("visibility:hidden") && !Self.roots.contains(name)
                // Such a cell keeps its column.
                if !isBlank || name == "td" || name == "th" { page.start(name, attributes) }
                return !isBlank
            case .end(let name): page.end(name)
            case .text(let bytes): for byte in Self.plain(bytes) { page.add(byte) }
            }
            return true
        }
        return String(decoding: page.text, as: UTF8.self)
    }

    private static func style(of attributes: [String: String]) -> [Substring] {
        (attributes["style"] ?? "").lowercased().filter { !$0.isWhitespace }.split { ";!".contains($0) }
    }

    /// What a script or a click is going to show counts as visible: a whole body, the panel of a tab or an accordion,
    /// and the parts of a page that React streams.
    private static func isHidden(_ name: String, _ attributes: [String: String]) -> Bool {
        let isMarked =
            attributes["hidden"] ?? "until-found" != "until-found"
            || Self.style(of: attributes).contains("display:none")
        let isShownLater =
            Self.roots.contains(name) || ["tabpanel", "region"].contains(attributes["role"])
            || attributes["id"]?.hasPrefix("S:") == true
        return Self.hidden.contains(name) || isMarked && !isShownLater
    }

    /// With ordinary spaces, and without soft hyphens, which would split their words.
    private static func plain(_ bytes: [UInt8]) -> [UInt8] {
        bytes.contains(0xC2) ? bytes.replacing([0xC2, 0xA0], with: [0x20]).replacing([0xC2, 0xAD], with: []) : bytes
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

    private mutating func start(_ name: String, _ attributes: [String: String]) {
        if name == "li" || name == "tr" { self.isAtStart = false }
        self.separate(name)
        switch name {
        case "table": self.tables.append(Grid())
        case "td", "th": self.startCell(attributes)
        case "ol", "ul": self.lists.append(name == "ol" ? ListCounter(attributes) : nil)
        case "li":
            let counted = self.lists.isEmpty ? nil : self.lists[self.lists.count - 1]?.next(attributes)
            // `read_document.py` states markers that HTML cannot count, such as 2.1.
            let stated = attributes["data-marker"] ?? ""
            self.begin(with: (stated.isEmpty ? counted ?? "-" : stated) + " ")
        case "pre": self.isPreformatted = true
        // Otherwise 10<sup>2</sup> would read as 102.
        case "sup": self.add(UInt8(ascii: "^"))
        case "sub" where 0x30...0x39 ~= self.text.last ?? 0: self.add(UInt8(ascii: "_"))
        case _ where Self.struck.contains(name): for byte in "~~".utf8 { self.add(byte) }
        case "button", "label", "img", "input", "textarea", "mn": self.gap = max(self.gap, .space)
        default: break
        }
    }

    /// A cell that spans rows or columns is followed by empty ones, so that the others stay in their columns.
    private mutating func startCell(_ attributes: [String: String]) {
        guard var grid = self.tables.popLast() else { return }
        while grid.freeRows[grid.column] ?? 0 > grid.row { grid.column += 1 }
        for column in grid.written...grid.column {
            if column > 0, !self.isAtStart { self.gap = .space }
            self.begin(with: column == 0 ? "" : "| ")
        }
        let rows = attributes["rowspan"].flatMap { UInt16($0) }.map { $0 == 0 ? .max : $0 } ?? 1
        let columns = min(max(attributes["colspan"].flatMap { Int($0) } ?? 1, 1), 1_000)
        for column in grid.column..<grid.column + columns { grid.freeRows[column] = grid.row + Int(rows) }
        grid.written = grid.column + 1
        self.tables.append(grid)
    }

    private mutating func end(_ name: String) {
        if name == "tr", let grid = self.tables.popLast() {
            self.tables.append(Grid(row: grid.row + 1, freeRows: grid.freeRows))
        }
        // No cell reaches beyond its group of rows.
        if ["thead", "tbody", "tfoot"].contains(name), self.tables.popLast() != nil { self.tables.append(Grid()) }
        if name == "table" { _ = self.tables.popLast() }
        if Self.struck.contains(name) { self.text += "~~".utf8 }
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
}
