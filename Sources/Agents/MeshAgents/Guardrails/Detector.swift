internal import MeshAPI
internal import MeshDocuments

/// Finds one kind of text that a guardrail objects to.
struct Detector: Sendable {
    /// A range of UTF-8 offsets.
    struct Match {
        var range: Range<Int>
        var replacement: String
    }

    static let phraseBytesMax = 128
    static let nameFinding = "a name"

    let regex: BoundedRegex
    /// For messages, which must not quote the match.
    let finding: String
    let replacement: String
    /// In lower case, the names that have several words.
    var phrases: [String] = []
    /// Gets the letters and digits of a match.
    var isValid: (@Sendable ([UInt8]) -> Bool)?
    /// Gets a match and the text around it, and returns the parts of the match that count.
    var refine: (@Sendable (_ match: String, _ before: String, _ after: String) -> [Range<Int>])?

    /// `label` is the key that the text has in a JSON object.
    func matches(in text: String, from start: Int = 0, label: String = "") throws(AgentError) -> [Match] {
        var found = [Match]()
        var position = start
        var allowance = BoundedRegex.Allowance()
        let bytes = text.utf8
        func index(_ offset: Int) -> String.Index { bytes.index(bytes.startIndex, offsetBy: offset) }
        while position < bytes.count {
            let next: Range<Int>?
            do { next = try self.regex.firstMatch(in: text, from: position, within: &allowance) } catch {
                throw AgentError(
                    .guardrailFailed,
                    "the pattern \(self.regex.pattern.prefix(200)) takes too many steps on this text",
                    hint: "avoid nested repetition such as (a+)+")
            }
            guard let range = next, range.lowerBound < bytes.count else { break }
            if let refine = self.refine {
                func part(_ from: Int, _ to: Int) -> String {
                    String(decoding: bytes[index(max(0, from))..<index(min(bytes.count, to))], as: UTF8.self)
                }
                let start = range.lowerBound
                let end = range.upperBound
                let key = label.isEmpty || start > NumberLabel.beforeBytesMax ? "" : label + ": "
                let before = key + part(start - NumberLabel.beforeBytesMax, start)
                found += refine(part(start, end), before, part(end, end + NumberLabel.afterBytesMax)).map {
                    Match(range: start + $0.lowerBound..<start + $0.upperBound, replacement: self.replacement)
                }
                position = end
                continue
            }
            let length = self.validLength(of: Array(bytes[index(range.lowerBound)..<index(range.upperBound)]))
            if length > 0 {
                found.append(Match(range: range.lowerBound..<range.lowerBound + length, replacement: self.replacement))
            }
            position = max(position + 1, range.lowerBound + length, range.lowerBound + 1)
            while position < bytes.count, UTF8.isContinuation(bytes[index(position)]) { position += 1 }
        }
        return found
    }

    /// A number may be followed by another group of digits, so shorter runs of whole groups are tried too.
    private func validLength(of match: [UInt8]) -> Int {
        guard let isValid = self.isValid else { return match.count }
        let isSeparator = { (byte: UInt8) in byte == UInt8(ascii: " ") || byte == UInt8(ascii: "-") }
        let ends = [match.count] + match.indices.reversed().filter { isSeparator(match[$0]) }
        return ends.first { isValid(match[..<$0].filter { !isSeparator($0) }) } ?? 0
    }

    /// The part of `text` in `range`, with the matches replaced. Matches that overlap become one.
    static func redact(_ text: String, _ matches: [Match], in range: Range<Int>) -> String {
        let all = text.utf8
        let bytes = Array(all.dropFirst(range.lowerBound).prefix(range.count))
        var output = [UInt8]()
        var position = 0
        let ordered = matches.sorted { ($0.range.lowerBound, $1.range.count) < ($1.range.lowerBound, $0.range.count) }
        for match in ordered where match.range.lowerBound < range.upperBound {
            let start = match.range.lowerBound - range.lowerBound
            if start >= position { output += Array(bytes[position..<start]) + Array(match.replacement.utf8) }
            position = max(position, start + match.range.count)
        }
        return String(decoding: output + bytes.dropFirst(position), as: UTF8.self)
    }
}

extension Detector {
    /// Finds any of the phrases, in any case, and also inside words.
    init(phrases: [String], finding: String) throws {
        let pattern = "(?i)" + phrases.map(BoundedRegex.escape).joined(separator: "|")
        self.init(regex: try BoundedRegex(pattern, isUnicode: true), finding: finding, replacement: "[FILTERED]")
    }

    /// Finds whole words, in any case.
    static func names(_ names: [String]) throws -> [Detector] {
        try Set(names).sorted().map { name in
            // Scripts without case mostly have no spaces between words.
            let (before, after) = (
                name.first?.isCased == true ? #"(?<!\w)"# : "", name.last?.isCased == true ? #"(?!\w)"# : ""
            )
            return Detector(
                regex: try BoundedRegex("(?i)" + before + BoundedRegex.escape(name) + after, isUnicode: true),
                finding: Self.nameFinding, replacement: "[REDACTED_NAME]",
                phrases: name.contains(where: \.isWhitespace) ? [name.lowercased()] : [])
        }
    }

    fileprivate func refined(by refine: @escaping @Sendable (String, String, String) -> [Range<Int>]) -> Detector {
        var detector = self
        detector.refine = refine
        return detector
    }

    /// Personal data with a fixed form. No match is longer than `GuardedStream.matchBytesMax`.
    enum Entity: String, CaseIterable {
        case email, phone, ssn, card, iban

        /// As Presidio and Astromesh name them.
        private static let aliases: [String: Entity] = [
            "email_address": .email, "phone_number": .phone, "us_ssn": .ssn, "social_security_number": .ssn,
            "credit_card": .card, "credit_card_number": .card, "iban_code": .iban,
        ]

        init?(named name: String) {
            guard let entity = Self(rawValue: name.lowercased()) ?? Self.aliases[name.lowercased()] else { return nil }
            self = entity
        }

        var detector: Detector {
            switch self {
            case .email:
                Self.detector(#"[\p{L}\d._%+-]{1,64}+@[\p{L}\d.-]{1,160}\.\p{L}{2,24}"#, "an e-mail address", "EMAIL")
            case .phone:
                Self.detector(PhoneNumbers.pattern, "a phone number", "PHONE").refined {
                    PhoneNumbers(run: $0, before: $1, after: $2).ranges
                }
            case .ssn:
                Self.detector(#"(?<!\d)\d{3}-\d{2}-\d{4}(?!\d)"#, "a social security number", "SSN").refined {
                    NumberLabel(before: $1, after: $2) == .other && !isAboutPerson($1) ? [] : [0..<$0.utf8.count]
                }
            case .card: Self.detector(#"(?<!\d)\d{4}(?:[ -]?\d){9,15}(?!\d)"#, "a card number", "CC") { isCard($0) }
            case .iban:
                Self.detector(#"(?i)(?<![a-z\d])[a-z]{2}\d{2}(?: ?[a-z\d]){11,30}(?![a-z\d])"#, "an IBAN", "IBAN") {
                    isIBAN($0)
                }
            }
        }

        private static func detector(
            _ pattern: String, _ finding: String, _ tag: String, isValid: (@Sendable ([UInt8]) -> Bool)? = nil
        ) -> Detector {
            guard let regex = try? BoundedRegex(pattern) else { preconditionFailure("invalid: \(pattern)") }
            return Detector(regex: regex, finding: finding, replacement: "[REDACTED_\(tag)]", isValid: isValid)
        }
    }
}

/// The first digit of a bank or travel card, and the Luhn check.
func isCard(_ digits: [UInt8]) -> Bool {
    var sum = 0
    for (index, byte) in digits.reversed().enumerated() {
        let value = (Int(byte) - 48) << (index % 2)
        sum += value / 10 + value % 10
    }
    return digits.count >= 13 && "234569".utf8.contains(digits[0]) && sum.isMultiple(of: 10)
}

/// The check of ISO 13616: the rotated text, read as a number, leaves 1 when divided by 97.
private func isIBAN(_ text: [UInt8]) -> Bool {
    var rest = 0
    for byte in Array(text.dropFirst(4)) + Array(text.prefix(4)) {
        let value = byte <= 57 ? Int(byte) - 48 : Int(byte | 0x20) - 87
        rest = (rest * (value < 10 ? 10 : 100) + value) % 97
    }
    return text.count >= 15 && rest == 1
}

/// A social security number also serves as a person's id for taxes and accounts.
private func isAboutPerson(_ before: String) -> Bool {
    before.lowercased().split { !$0.isLetter }.suffix(3).contains { ["id", "tax", "ssn", "social"].contains($0) }
        && !before.lowercased().contains("order")
}
