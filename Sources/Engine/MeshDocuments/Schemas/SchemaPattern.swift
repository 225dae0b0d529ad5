internal import MeshAPI

/// Translates a schema's pattern, which is ECMAScript with the flag `u`, for PCRE2.
///
/// What is an error in ECMAScript keeps its meaning in Perl, such as `(?i)` and `[^]]`.
struct SchemaPattern {
    private static let spaces =
        "\\t-\\r \u{A0}\u{1680}\u{2000}-\u{200A}\u{2028}\u{2029}\u{202F}\u{205F}\u{3000}\u{FEFF}"
    private static let others =
        "\\x00-\\x08\\x0E-\\x1F!-\u{9F}\u{A1}-\u{167F}\u{1681}-\u{1FFF}\u{200B}-\u{2027}\u{202A}-\u{202E}"
        + "\u{2030}-\u{205E}\u{2060}-\u{2FFF}\u{3001}-\u{FEFE}\u{FF00}-\u{10FFFF}"
    /// PCRE2 knows only the short names of general categories.
    private static let categories = """
        Letter L Cased_Letter L& LC L& Uppercase_Letter Lu Lowercase_Letter Ll Titlecase_Letter Lt Modifier_Letter Lm \
        Other_Letter Lo Mark M Combining_Mark M Nonspacing_Mark Mn Spacing_Mark Mc Enclosing_Mark Me Number N \
        Decimal_Number Nd digit Nd Letter_Number Nl Other_Number No Punctuation P punct P Connector_Punctuation Pc \
        Dash_Punctuation Pd Open_Punctuation Ps Close_Punctuation Pe Initial_Punctuation Pi Final_Punctuation Pf \
        Other_Punctuation Po Symbol S Math_Symbol Sm Currency_Symbol Sc Modifier_Symbol Sk Other_Symbol So Separator Z \
        Space_Separator Zs Line_Separator Zl Paragraph_Separator Zp Other C Control Cc cntrl Cc Format Cf Surrogate Cs \
        Private_Use Co Unassigned Cn
        """.split(separator: " ")

    private var rest: ArraySlice<Unicode.Scalar>

    static func regex(_ pattern: String) -> BoundedRegex? {
        // The flag `s` and Perl's quotation change what a dot means.
        let flags = pattern.parts(separatedBy: "(?").dropFirst().map { $0.utf8.prefix { $0 >= 0x61 && $0 <= 0x7A } }
        let keepsDots = flags.contains { $0.contains(UInt8(ascii: "s")) } || pattern.includes("\\Q")
        var reader = SchemaPattern(rest: Array(pattern.unicodeScalars)[...])
        var translated = ""
        while let scalar = reader.rest.popFirst() {
            switch scalar {
            case "\\": translated += reader.escape(isInClass: false).text
            case "[": translated += reader.characterClass()
            case "." where !keepsDots: translated += "[^\\n\\r\u{2028}\u{2029}]"
            default: translated.unicodeScalars.append(scalar)
            }
        }
        // A stored pattern may have syntax of Perl that the translation does not follow.
        return (try? BoundedRegex(translated)) ?? (try? BoundedRegex(pattern))
    }

    private mutating func characterClass() -> String {
        var text = self.take("^") ? "[^" : "["
        if self.take("]") {
            let after = zip(self.rest, ["]"] + self.rest).first { ($0 == "[" || $0 == "]") && $1 != "\\" }
            guard after?.0 == "]" else { return text == "[" ? "(?!)" : "[\\s\\S]" }
            text += "\\]"
        }
        var (isAfterSet, hyphen) = (false, "")
        while let scalar = self.rest.popFirst() {
            if scalar == "]" { return text + hyphen + "]" }
            if scalar == "-", hyphen.isEmpty {
                hyphen = "-"
                continue
            }
            var item = scalar == "\\" ? self.escape(isInClass: true) : (text: String(scalar), isSet: false)
            if scalar == "[", self.rest.first == ":", let name = self.take(through: "]") { item = ("[\(name)]", true) }
            // A hyphen beside a set such as `\w` is no range.
            text += (hyphen.isEmpty || !(isAfterSet || item.isSet) ? hyphen : "\\-") + item.text
            (isAfterSet, hyphen) = (item.isSet, "")
        }
        return text
    }

    private mutating func escape(isInClass: Bool) -> (text: String, isSet: Bool) {
        guard let letter = self.rest.popFirst() else { return ("\\", false) }
        switch letter {
        case "s", "S":
            let ranges = letter == "s" ? Self.spaces : Self.others
            return (isInClass ? ranges : "[\(ranges)]", true)
        case "v": return ("\\x0B", false)
        case "p", "P":
            guard self.take("{"), let written = self.take(through: "}") else { break }
            let name = written.trimmingPrefix("General_Category=").trimmingPrefix("gc=")
            let index = Self.categories.firstIndex(of: name).flatMap { $0.isMultiple(of: 2) ? $0 + 1 : nil }
            return ("\\\(letter){\(index.map { Self.categories[$0] } ?? name)}", true)
        case "u":
            var braced = self
            if braced.take("{"),
                let scalar = braced.take(through: "}").flatMap({ UInt32($0, radix: 16) }).flatMap(Unicode.Scalar.init)
            {
                self = braced
                return (BoundedRegex.escape(String(scalar)), false)
            }
            if let pair = Unicode.Scalar(surrogates: self.rest) {
                self.rest.removeFirst(10)
                return (String(pair), false)
            }
        default: break
        }
        return ("\\\(letter)", "dDwWpP".unicodeScalars.contains(letter))
    }

    private mutating func take(_ scalar: Unicode.Scalar) -> Bool {
        self.rest.first == scalar && self.rest.popFirst() != nil
    }

    /// The text before `end`.
    private mutating func take(through end: Unicode.Scalar) -> String? {
        guard let index = self.rest.firstIndex(of: end) else { return nil }
        defer { self.rest = self.rest[(index + 1)...] }
        return String(scalars: self.rest[..<index])
    }
}

extension Unicode.Scalar {
    /// Reads the ten characters that follow the first `\u` of a pair such as `\uD83D\uDE00`.
    init?(surrogates text: ArraySlice<Unicode.Scalar>) {
        let units = String(scalars: text.prefix(10)).parts(separatedBy: "\\u").compactMap { UInt16($0, radix: 16) }
        guard units.count == 2, UTF16.isLeadSurrogate(units[0]), UTF16.isTrailSurrogate(units[1]), text.count >= 10,
            let scalar = String(decoding: units, as: UTF16.self).unicodeScalars.first
        else { return nil }
        self = scalar
    }
}
