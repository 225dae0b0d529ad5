/// One YAML document as a tree. Bounds hold while it is read: nothing is kept that could be too much.
struct DocumentBuilder: ~Copyable {
    /// What an anchor names, and how much it is.
    private struct Anchored {
        var document: Document
        var nodes: Int
        var height: Int
    }

    private var events: YAMLEvents
    private var anchors: [String: Anchored] = [:]
    private var nodes = 0
    /// The indentation of each line of the text.
    private let margins: [Int]
    private let firstLine: Int

    /// The document in `text`; nil if there is none.
    static func document(in text: String, firstLine: Int) throws(DocumentError) -> Document? {
        let margins = text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map(Self.margin)
        var text = text
        let result = text.withUTF8 { bytes in
            Result { () throws(DocumentError) in
                var builder = DocumentBuilder(
                    events: unsafe YAMLEvents(bytes, firstLine: firstLine), margins: margins, firstLine: firstLine)
                return try builder.document()
            }
        }
        return try result.get()
    }

    private init(events: consuming YAMLEvents, margins: [Int], firstLine: Int) {
        self.events = events
        self.margins = margins
        self.firstLine = firstLine
    }

    private static func margin(of line: Substring.UTF8View) -> Int { line.prefix { $0 == UInt8(ascii: " ") }.count }

    /// The indentation that YAML has removed from a literal block, measured on its first line with text.
    private func margin(ofBlock text: String, at place: Document.Place) -> Int? {
        let lines = text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        guard let first = lines.firstIndex(where: { !$0.isEmpty }) else { return nil }
        let line = place.line - self.firstLine + first
        return self.margins.indices.contains(line) ? self.margins[line] - Self.margin(of: lines[first]) : nil
    }

    private mutating func document() throws(DocumentError) -> Document? {
        guard case .documentStart = try self.events.next().event else { return nil }
        let root = try self.value(of: try self.events.next(), depth: 0).document
        _ = try self.events.next()
        let (rest, place) = try self.events.next()
        guard case .streamEnd = rest else {
            throw DocumentError("a second document", at: place, hint: "separate documents by a line of ---")
        }
        return root
    }

    private mutating func value(
        of next: (event: YAMLEvents.Event, place: Document.Place), depth: Int
    ) throws(DocumentError) -> Anchored {
        let (event, place) = next
        try self.count(1, height: 0, at: place, depth: depth)
        switch event {
        case .scalar(let scalar, let anchor):
            let isNull = scalar.isPlain && ["", "~", "null", "Null", "NULL"].contains(scalar.text)
            var document = Document(content: isNull ? .null : .scalar(scalar.text), place: place)
            document.indent = scalar.indent
            document.isPlain = scalar.isPlain
            if scalar.isBlock { document.margin = self.margin(ofBlock: scalar.text, at: place) }
            return self.named(anchor, document, nodes: 1)
        case .sequence(let anchor): return try self.sequence(anchor, place, depth)
        case .mapping(let anchor): return try self.mapping(anchor, place, depth)
        case .alias(let name):
            guard let target = self.anchors[name] else {
                throw DocumentError("not YAML: the alias '\(name.prefix(64))' has no earlier anchor", at: place)
            }
            // Each alias counts for all that it stands for ("billion laughs").
            try self.count(target.nodes - 1, height: target.height, at: place, depth: depth)
            return target
        case .end, .documentStart, .documentEnd, .streamEnd: throw DocumentError("not YAML", at: place)
        }
    }

    private mutating func sequence(
        _ anchor: String?, _ place: Document.Place, _ depth: Int
    ) throws(DocumentError) -> Anchored {
        let before = self.nodes
        var (elements, height): ([Document], Int) = ([], 0)
        while true {
            let next = try self.events.next()
            if case .end = next.event { break }
            let element = try self.value(of: next, depth: depth + 1)
            elements.append(element.document)
            height = max(height, element.height + 1)
        }
        return self.named(
            anchor, Document(content: .sequence(elements), place: place), nodes: self.nodes - before + 1, height: height
        )
    }

    private mutating func mapping(
        _ anchor: String?, _ place: Document.Place, _ depth: Int
    ) throws(DocumentError) -> Anchored {
        let before = self.nodes
        var (fields, keys, height): ([Document.Field], Set<String>, Int) = ([], [], 0)
        var merged: [Document.Field] = []
        while true {
            let next = try self.events.next()
            if case .end = next.event { break }
            let name = try self.value(of: next, depth: depth + 1).document
            guard case .scalar(let key) = name.content else {
                throw DocumentError("a key must be a string", at: next.place)
            }
            let isMerge = key == "<<" && name.isPlain
            guard isMerge || keys.insert(key).inserted else {
                throw DocumentError("the field '\(key.prefix(64))' appears twice", at: next.place)
            }
            let value = try self.value(of: try self.events.next(), depth: depth + 1)
            if isMerge {
                merged += try Self.fields(merging: value.document)
            } else {
                fields.append(Document.Field(key: key, place: next.place, value: value.document))
            }
            height = max(height, value.height + 1)
        }
        // The mapping's own keys win over merged ones, and earlier merged ones over later ones.
        fields += merged.filter { keys.insert($0.key).inserted }
        return self.named(
            anchor, Document(content: .mapping(fields), place: place), nodes: self.nodes - before + 1, height: height)
    }

    /// The fields that a merge key (`<<`) brings.
    private static func fields(merging value: Document) throws(DocumentError) -> [Document.Field] {
        let sources = if case .sequence(let elements) = value.content { elements } else { [value] }
        var all: [Document.Field] = []
        for source in sources {
            guard case .mapping(let fields) = source.content else {
                throw DocumentError("<< merges a mapping or a list of mappings", at: source.place)
            }
            all += fields
        }
        return all
    }

    private mutating func named(_ anchor: String?, _ document: Document, nodes: Int, height: Int = 0) -> Anchored {
        let anchored = Anchored(document: document, nodes: nodes, height: height)
        if let anchor { self.anchors[anchor] = anchored }
        return anchored
    }

    private mutating func count(
        _ more: Int, height: Int, at place: Document.Place, depth: Int
    ) throws(DocumentError) {
        self.nodes += more
        guard depth + height <= DocumentParser.depthMax else {
            throw DocumentError("nested deeper than \(DocumentParser.depthMax)", at: place)
        }
        guard self.nodes <= DocumentParser.nodesMax else {
            throw DocumentError(
                "more than \(DocumentParser.nodesMax) values after expanding aliases", at: place)
        }
    }
}
