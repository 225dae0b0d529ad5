internal import MeshAPI

/// Splits a template into text and the tokens of its tags.
struct TemplateScanner {
    struct Token {
        enum Kind: Equatable {
            /// A name, a keyword or an operator.
            case word(String)
            case literal(JSONValue)
            case end
        }

        var kind: Kind
        var offset: Int
    }

    /// Also bounds the height of an expression's tree.
    private static let tokensMax = 512
    private static let operators = ["==", "!=", "<=", ">=", "//"] + "+-*/%~<>=|.,:()[]{}".map(String.init)

    private let scalars: [Unicode.Scalar]
    private(set) var offset = 0

    /// As in Jinja, every line ending becomes `\n`, and the last one is dropped.
    init(_ source: String) {
        var scalars = Array(
            source.split(separator: "\r\n", omittingEmptySubsequences: false).joined(separator: "\n").unicodeScalars)
        if scalars.last == "\n" { scalars.removeLast() }
        self.scalars = scalars
    }

    private var current: Unicode.Scalar? { self.offset < self.scalars.count ? self.scalars[self.offset] : nil }

    func error(_ message: String, at offset: Int, hint: String = "") -> TemplateSyntaxError {
        let lines = self.scalars[..<offset].split(separator: "\n", omittingEmptySubsequences: false)
        return TemplateSyntaxError(
            message: message, hint: hint, line: lines.count, column: (lines.last?.count ?? 0) + 1)
    }

    /// The text up to the next tag, which is not consumed.
    mutating func text() -> String {
        let start = self.offset
        while let scalar = self.current, scalar != "{" || !["{{", "{%", "{#"].contains(where: self.sees) {
            self.offset += 1
        }
        return self.string(start..<self.offset, trimsEnd: ["{{-", "{%-", "{#-"].contains(where: self.sees))
    }

    /// Consumes the start of a tag, if it is next.
    mutating func open(_ delimiter: String) -> Bool {
        guard self.take(delimiter) else { return false }
        _ = self.take("-") || self.take("+")
        return true
    }

    mutating func skipComment(from start: Int) throws(TemplateSyntaxError) {
        while !self.close("#}") {
            guard self.current != nil else { throw self.error("this comment is not closed", at: start, hint: "add #}") }
            self.offset += 1
        }
    }

    /// The text up to `{% endraw %}`, which is consumed.
    mutating func rawText(from tag: Int) throws(TemplateSyntaxError) -> String {
        let start = self.offset
        while self.current != nil {
            let end = self.offset
            let trimsEnd = self.sees("{%-")
            if self.open("{%") {
                self.skipSpace()
                let isEnd = self.take("endraw")
                self.skipSpace()
                if isEnd, self.close("%}") { return self.string(start..<end, trimsEnd: trimsEnd) }
            }
            self.offset = end + 1
        }
        throw self.error("'raw' is not closed", at: tag, hint: "add {% endraw %}")
    }

    /// The tokens up to a closing delimiter, or up to the end of the text. The last one is `.end`.
    mutating func tokens(until delimiter: String?, from start: Int = 0) throws(TemplateSyntaxError) -> [Token] {
        var (tokens, braces): ([Token], Int) = ([], 0)
        while tokens.count < Self.tokensMax {
            self.skipSpace()
            let offset = self.offset
            if let delimiter, braces <= 0, self.close(delimiter) { return tokens + [Token(kind: .end, offset: offset)] }
            guard let scalar = self.current else {
                guard let delimiter else { return tokens + [Token(kind: .end, offset: offset)] }
                throw self.error("this tag is not closed", at: start, hint: "add \(delimiter)")
            }
            let kind = try self.token(startingWith: scalar, isAfterDot: tokens.last?.kind == .word("."))
            braces += kind == .word("{") ? 1 : kind == .word("}") ? -1 : 0
            tokens.append(Token(kind: kind, offset: offset))
        }
        throw self.error("this tag has more than \(Self.tokensMax) tokens", at: start, hint: "is it closed?")
    }

    private mutating func token(startingWith scalar: Unicode.Scalar, isAfterDot: Bool) throws(TemplateSyntaxError)
        -> Token.Kind
    {
        let start = self.offset
        if scalar == "'" || scalar == "\"" { return .literal(.string(try self.quoted(by: scalar))) }
        if self.skipDigits() { return .literal(try self.number(from: start, isIndex: isAfterDot)) }
        while let next = self.current, next == "_" || next.properties.isXIDContinue { self.offset += 1 }
        if self.offset > start { return .word(self.string(start..<self.offset)) }
        for symbol in Self.operators where self.take(symbol) { return .word(symbol) }
        throw self.error(
            "unexpected '\(scalar.escaped(asASCII: false))'", at: start,
            hint: "literal braces go between {% raw %} and {% endraw %}")
    }

    private mutating func number(from start: Int, isIndex: Bool) throws(TemplateSyntaxError) -> JSONValue {
        for prefixes in isIndex ? [] : [["."], ["e-", "e+", "e", "E-", "E+", "E"]] {
            let before = self.offset
            if !(prefixes.contains { self.take($0) } && self.skipDigits()) { self.offset = before }
        }
        let text = self.string(start..<self.offset)
        if let value = Int(text) { return .integer(value) }
        guard let value = Double(text), value.isFinite else { throw self.error("this number is too large", at: start) }
        return .number(value)
    }

    private mutating func quoted(by quote: Unicode.Scalar) throws(TemplateSyntaxError) -> String {
        let escapes: [Unicode.Scalar: Unicode.Scalar] = [
            "n": "\n", "t": "\t", "r": "\r", "\\": "\\", "'": "'", "\"": "\"",
        ]
        let start = self.offset
        var text = ""
        self.offset += 1
        while var scalar = self.current {
            self.offset += 1
            if scalar == quote { return text }
            if scalar == "\\", let escaped = self.current.flatMap({ escapes[$0] }) {
                scalar = escaped
                self.offset += 1
            } else if scalar == "\\", self.sees("u"), self.offset + 5 <= self.scalars.count,
                let coded = UInt32(self.string(self.offset + 1..<self.offset + 5), radix: 16).flatMap(
                    Unicode.Scalar.init)
            {
                scalar = coded
                self.offset += 5
            }
            text.unicodeScalars.append(scalar)
        }
        throw self.error("this string is not closed", at: start)
    }

    private mutating func close(_ delimiter: String) -> Bool {
        guard self.take("-" + delimiter) else { return self.take(delimiter) || self.take("+" + delimiter) }
        self.skipSpace()
        return true
    }

    private func sees(_ text: String) -> Bool { self.scalars[self.offset...].starts(with: text.unicodeScalars) }

    private mutating func take(_ text: String) -> Bool {
        guard self.sees(text) else { return false }
        self.offset += text.unicodeScalars.count
        return true
    }

    private mutating func skipSpace() {
        while self.current?.properties.isWhitespace == true { self.offset += 1 }
    }

    private mutating func skipDigits() -> Bool {
        let start = self.offset
        while let scalar = self.current, ("0"..."9").contains(scalar) { self.offset += 1 }
        return self.offset > start
    }

    private func string(_ range: Range<Int>, trimsEnd: Bool = false) -> String {
        var slice = self.scalars[range]
        while trimsEnd, slice.last?.properties.isWhitespace == true { slice.removeLast() }
        return String(String.UnicodeScalarView(slice))
    }
}
