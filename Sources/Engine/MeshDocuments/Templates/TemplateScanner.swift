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

    /// The word that stands for a string with the escape `\N{NAME}`.
    static let namedCharacter = "\\N"
    /// Also bounds the height of an expression's tree.
    private static let tokensMax = 512
    private static let operators = ["==", "!=", "<=", ">=", "//"] + "+-*/%~<>=|.,:()[]{}".map(String.init)

    private let scalars: [Unicode.Scalar]
    private(set) var offset = 0

    /// As in Jinja, every line ending becomes `\n`, and the last one is dropped.
    init(_ source: String) {
        var scalars = source.replacing(exactly: "\r\n", with: "\n").unicodeScalars.map { $0 == "\r" ? "\n" : $0 }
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
        if scalar == "'" || scalar == "\"" { return try self.quoted(by: scalar) }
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
        if let number = JSONNumber(text), number.isDigits { return .numeral(number) }
        guard let value = Double(text), value.isFinite else { throw self.error("this number is too large", at: start) }
        return .number(value)
    }

    private mutating func quoted(by quote: Unicode.Scalar) throws(TemplateSyntaxError) -> Token.Kind {
        let start = self.offset
        var (text, hasName) = ("", false)
        self.offset += 1
        while let scalar = self.current {
            self.offset += 1
            if scalar == quote { return hasName ? .word(Self.namedCharacter) : .literal(.string(text)) }
            hasName = hasName || scalar == "\\" && self.sees("N{")
            text += scalar == "\\" ? self.escaped() ?? "\\" : String(scalar)
        }
        throw self.error("this string is not closed", at: start)
    }

    /// What follows a backslash. Nil if that is no escape of Python.
    private mutating func escaped() -> String? {
        let escapes = [
            "n": "\n", "t": "\t", "r": "\r", "\\": "\\", "'": "'", "\"": "\"", "a": "\u{7}", "b": "\u{8}", "f": "\u{C}",
            "v": "\u{B}", "\n": "",
        ]
        let rest = self.scalars[self.offset...]
        let letter = String(scalars: rest.prefix(1))
        if let text = escapes[letter], self.take(letter) { return text }
        if letter == "u", let pair = Unicode.Scalar(surrogates: rest.dropFirst()) {
            self.offset += 11
            return String(pair)
        }
        let length = ["x": 2, "u": 4, "U": 8][letter]
        let digits = length.map { rest.dropFirst().prefix($0) } ?? rest.prefix(3).prefix { "0"..."7" ~= $0 }
        guard digits.count == length ?? digits.count, digits.allSatisfy(\.properties.isASCIIHexDigit),
            let scalar = UInt32(String(scalars: digits), radix: length == nil ? 8 : 16).flatMap(Unicode.Scalar.init)
        else { return nil }
        self.offset = digits.endIndex
        return String(scalar)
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
        while self.current?.isSpace == true { self.offset += 1 }
    }

    private mutating func skipDigits() -> Bool {
        let start = self.offset
        while let scalar = self.current, ("0"..."9").contains(scalar) { self.offset += 1 }
        return self.offset > start
    }

    private func string(_ range: Range<Int>, trimsEnd: Bool = false) -> String {
        var slice = self.scalars[range]
        while trimsEnd, slice.last?.isSpace == true { slice.removeLast() }
        return String(scalars: slice)
    }
}
