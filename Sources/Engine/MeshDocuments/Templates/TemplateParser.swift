/// Parses the statements of a template.
struct TemplateParser {
    /// A `{% … %}` tag whose first word has been read.
    private struct Tag {
        var name: String
        var offset: Int
        var rest: ExpressionParser
    }

    private static let depthMax = 32
    private static let closers = ["elif", "else", "endif", "endfor", "endraw"]

    private var scanner: TemplateScanner
    private var depth = 0

    init(_ source: String) { self.scanner = TemplateScanner(source) }

    mutating func template() throws(TemplateSyntaxError) -> [Template.Node] {
        let (nodes, closer) = try self.nodes()
        if let closer { throw self.scanner.error("unexpected '\(closer.name)'", at: closer.offset) }
        return nodes
    }

    /// The nodes up to the end of the text, or up to a tag that ends a block.
    private mutating func nodes() throws(TemplateSyntaxError) -> (nodes: [Template.Node], closer: Tag?) {
        var nodes: [Template.Node] = []
        while true {
            let text = self.scanner.text()
            if !text.isEmpty { nodes.append(.text(text)) }
            let start = self.scanner.offset
            if self.scanner.open("{#") {
                try self.scanner.skipComment(from: start)
            } else if self.scanner.open("{{") {
                var parser = ExpressionParser(try self.scanner.tokens(until: "}}", from: start), in: self.scanner)
                nodes.append(.output(try parser.expression()))
                try parser.expectEnd()
            } else if self.scanner.open("{%") {
                var parser = ExpressionParser(try self.scanner.tokens(until: "%}", from: start), in: self.scanner)
                let name = try parser.name()
                let tag = Tag(name: name, offset: start, rest: parser)
                if Self.closers.contains(name) { return (nodes, tag) }
                nodes.append(try self.statement(tag))
            } else {
                return (nodes, nil)
            }
        }
    }

    private mutating func statement(_ tag: Tag) throws(TemplateSyntaxError) -> Template.Node {
        var rest = tag.rest
        switch tag.name {
        case "if":
            var (branches, current): ([(test: TemplateExpression, body: [Template.Node])], Tag) = ([], tag)
            repeat {
                let test = try current.rest.expression()
                try current.rest.expectEnd()
                let (body, closer) = try self.block(of: tag, endingWith: ["elif", "else", "endif"])
                branches.append((test, body))
                current = closer
            } while current.name == "elif"
            return .condition(branches, otherwise: try self.otherwise(of: tag, after: current))
        case "for":
            var names = [try rest.name()]
            while rest.take(",") { names.append(try rest.name()) }
            try rest.expect("in")
            let items = try rest.disjunction()
            let filter = rest.take("if") ? try rest.expression() : nil
            try rest.expectEnd()
            let (body, closer) = try self.block(of: tag, endingWith: ["else", "endfor"])
            return .loop(
                names: names, over: items, filter: filter, body: body,
                otherwise: try self.otherwise(of: tag, after: closer))
        case "set":
            let name = try rest.name()
            try rest.expect("=")
            let value = try rest.expression()
            try rest.expectEnd()
            return .assignment(name, value)
        case "raw":
            try rest.expectEnd()
            return .text(try self.scanner.rawText(from: tag.offset))
        default:
            throw self.scanner.error(
                "unknown tag '\(tag.name.prefix(64))'", at: tag.offset,
                hint: suggestion(for: tag.name, among: ["if", "for", "set", "raw"] + Self.closers))
        }
    }

    private mutating func otherwise(of tag: Tag, after closer: Tag) throws(TemplateSyntaxError) -> [Template.Node] {
        try closer.rest.expectEnd()
        guard closer.name == "else" else { return [] }
        let (body, end) = try self.block(of: tag, endingWith: ["end" + tag.name])
        try end.rest.expectEnd()
        return body
    }

    private mutating func block(
        of tag: Tag, endingWith names: [String]
    ) throws(TemplateSyntaxError) -> (nodes: [Template.Node], closer: Tag) {
        self.depth += 1
        defer { self.depth -= 1 }
        guard self.depth <= Self.depthMax else {
            throw self.scanner.error("blocks are nested deeper than \(Self.depthMax)", at: tag.offset)
        }
        let (nodes, closer) = try self.nodes()
        let hint = "close '\(tag.name)' with {% end\(tag.name) %}"
        guard let closer else { throw self.scanner.error("'\(tag.name)' is not closed", at: tag.offset, hint: hint) }
        guard names.contains(closer.name) else {
            throw self.scanner.error("unexpected '\(closer.name)'", at: closer.offset, hint: hint)
        }
        return (nodes, closer)
    }
}
