/// Cuts a text into the terms that a search by words compares.
///
/// A word is a run of letters or of digits, in lower case. Words that are written together, as in `A-10293` or `A10293`,
/// also count in pairs and as a whole. Scripts without spaces give their characters, alone and in pairs.
struct Terms {
    struct Term {
        /// Differs between processes, so it is never stored.
        var hash: Int
        /// In the UTF-8 of the text.
        var start: Int
        var end: Int

        fileprivate func joined(to next: Term) -> Term {
            Term(hash: self.hash &* 0x100_0000_01B3 &+ next.hash, start: self.start, end: next.end)
        }
    }

    private enum Kind { case letter, digit, unspaced, joiner, other }

    private(set) var all: [Term] = []
    /// The words so far that are written together.
    private var compound: (whole: Term, last: Term, count: Int)?

    init(_ text: String) {
        var word = [UInt8]()
        var previous = Kind.other
        var start = 0
        var offset = 0
        for written in (text + " ").unicodeScalars {
            defer { offset += UTF8.width(written) }
            let scalar = Self.folded(written)
            let kind = Self.kind(of: scalar)
            if kind != previous || kind == .unspaced || kind == .joiner {
                let endsCompound = word.isEmpty && kind == .joiner || kind == .other
                if !word.isEmpty {
                    // The hash of a string does not depend on how its accents are encoded.
                    self.add(Term(hash: String(decoding: word, as: UTF8.self).hashValue, start: start, end: offset))
                    word.removeAll(keepingCapacity: true)
                }
                if endsCompound || (kind == .unspaced) != (previous == .unspaced) {
                    if let compound, compound.count > 2, previous != .unspaced { self.all.append(compound.whole) }
                    self.compound = nil
                }
                previous = kind
                start = offset
            }
            guard kind != .joiner, kind != .other else { continue }
            if scalar.isASCII {
                word.append(UInt8(scalar.value) | 0x20)
            } else if scalar.properties.changesWhenLowercased {
                word += scalar.properties.lowercaseMapping.utf8
            } else {
                word += scalar.utf8
            }
        }
    }

    private mutating func add(_ word: Term) {
        self.all.append(word)
        if let compound { self.all.append(compound.last.joined(to: word)) }
        self.compound = self.compound.map { ($0.whole.joined(to: word), word, $0.count + 1) } ?? (word, word, 1)
    }

    /// Full-width forms and typographic hyphens become ASCII.
    static func folded(_ scalar: Unicode.Scalar) -> Unicode.Scalar {
        let value = scalar.value
        if value >= 0xFF01, value <= 0xFF5E { return Unicode.Scalar(UInt8(value - 0xFEE0)) }
        return value >= 0x2010 && value <= 0x2013 || value == 0x2212 ? "-" : scalar
    }

    private static func kind(of scalar: Unicode.Scalar) -> Kind {
        let value = scalar.value
        if value | 0x20 >= 0x61, value | 0x20 <= 0x7A { return .letter }
        if value >= 0x30, value <= 0x39 { return .digit }
        switch scalar {
        case "-", "_", ".", "/", ":", "@": return .joiner
        case _ where scalar.isASCII: return .other
        default: break
        }
        switch scalar.properties.generalCategory {
        case .decimalNumber: return .digit
        case .uppercaseLetter, .lowercaseLetter, .titlecaseLetter: return .letter
        case .otherLetter, .modifierLetter, .letterNumber, .nonspacingMark, .spacingMark: break
        default: return .other
        }
        switch value {
        // Thai to Myanmar, Khmer, kana and Han, and Hangul, whose words carry their particles.
        case 0xE00...0x109F, 0x1780...0x17FF, 0x3000...0x9FFF, 0xAC00...0xFAFF, 0xFF66...0xFF9F, 0x20000...0x3FFFF:
            return .unspaced
        default: return .letter
        }
    }
}
