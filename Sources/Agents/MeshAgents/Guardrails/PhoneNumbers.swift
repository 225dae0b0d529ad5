/// Finds the phone numbers in a run of digits and separators, by the shapes that countries write them in.
///
/// A number with a plus is always one. Otherwise the words before it decide first: see `NumberLabel`.
struct PhoneNumbers {
    private struct Group {
        var digits: String
        /// What stands before it, with all spaces as " " and all dashes as "-".
        var separator: String
        /// UTF-8 offsets in the run, with an opening plus or parenthesis.
        var range: Range<Int>
    }

    /// Finds the runs.
    static let pattern =
        "(?<![\\w+])[+(]{0,2}\\d(?:[ ./()\u{A0}\u{202F}\u{2010}-\u{2013}-]{0,3}+\\d){6,63}"

    /// By the lengths of their groups, the numbers without a trunk prefix, and the digits that they may begin with.
    private static let shapes: [[Int]: ClosedRange<Character>] = [
        [3, 3, 4]: "0"..."9", [1, 3, 3, 4]: "1"..."1", [1, 3, 7]: "1"..."8",  // North America, Italy, Russia
        [1, 3, 3, 2, 2]: "7"..."8", [3, 3, 2, 2]: "3"..."9", [3, 7]: "2"..."9",  // Russia, Turkey, Italy
        [3, 3, 3]: "5"..."9", [3, 2, 2, 2]: "6"..."9", [2, 3, 2, 2]: "2"..."9",  // Spain, Poland, Portugal
        [2, 3, 4]: "2"..."9", [2, 2, 2, 2]: "2"..."9", [3, 2, 3]: "4"..."9",  // Portugal, Denmark, Norway
        [4, 4]: "5"..."9", [5, 5]: "6"..."9", [3, 4, 4]: "1"..."1",  // Singapore, Hong Kong, India, China
        [2, 4, 4]: "1"..."9", [2, 5, 4]: "1"..."9", [1, 4, 4]: "9"..."9",  // Mexico, Brazil, Chile
    ]

    private var groups: [Group] = []
    private let before: String
    private let after: String

    /// `before` and `after` are the text around the run.
    init(run: String, before: String, after: String) {
        self.before = before
        self.after = after
        var (separator, offset, opening): (String, Int, Int?) = ("", 0, nil)
        for scalar in run.unicodeScalars {
            defer { offset += UTF8.width(scalar) }
            guard "0"..."9" ~= scalar else {
                if scalar == "+" || scalar == "(" { opening = opening ?? offset }
                separator += scalar.properties.isWhitespace ? " " : scalar.isASCII ? String(scalar) : "-"
                continue
            }
            if !separator.isEmpty || self.groups.isEmpty {
                self.groups.append(Group(digits: "", separator: separator, range: (opening ?? offset)..<offset))
            }
            let last = self.groups.count - 1
            self.groups[last].digits.unicodeScalars.append(scalar)
            self.groups[last].range = self.groups[last].range.lowerBound..<offset + 1
            separator = ""
            opening = nil
        }
    }

    /// UTF-8 offsets in the run.
    var ranges: [Range<Int>] {
        let label = NumberLabel(before: self.before, after: self.after)
        var (found, first, isFree): ([Range<Int>], Int, Bool) = ([], 0, !self.continuesText)
        while first < self.groups.count {
            if let count = self.dateLength(at: first) {
                first += count
                isFree = true
                continue
            }
            let mayBegin = first == 0 ? isFree : self.mayBegin(at: first, followsWhole: isFree)
            // A label is about the first number only.
            let own = first == 0 || label == .phone && found.count > 0 ? label : NumberLabel.none
            let ends = mayBegin ? Array((first + 1...min(self.groups.count, first + 9)).reversed()) : []
            // If two numbers follow each other, the first must not take the start of the second.
            let fitting = ends.filter { self.mayEnd(first..<$0) && self.isPhone(first..<$0, label: own) }
            guard let end = fitting.first(where: { self.isBoundary($0) }) ?? fitting.first else {
                if first == 0, label == .other || !isFree { return [] }
                first += 1
                isFree = false
                continue
            }
            found.append(self.groups[first].range.lowerBound..<self.groups[end - 1].range.upperBound)
            first = end
            isFree = true
        }
        return found
    }

    /// The run is the end of an id, a decimal, a time or an amount.
    private var continuesText: Bool {
        let tail = Array(self.before.suffix(2))
        guard let last = tail.last, self.groups.first?.separator.contains("+") == false else { return false }
        if last.isCurrencySymbol || last == " " && tail[0].isCurrencySymbol { return true }
        guard NumberLabel(before: self.before, after: "") != .phone else { return false }
        if last == "-" { return tail[0].isASCII && (tail[0].isLetter || tail[0].isNumber) }
        return last == "." && tail[0].isNumber || last == "#"
    }

    private func mayBegin(at index: Int, followsWhole: Bool) -> Bool {
        let group = self.groups[index]
        let previous = self.groups[index - 1].digits.count
        if followsWhole { return group.separator.contains(" ") || group.separator == "/" }
        guard group.separator.contains(" ") else { return false }
        if group.separator.contains("(") { return true }
        // Otherwise it is in the middle of an amount, an IBAN or a list.
        let count = group.digits.count
        let isUniform = count == previous || count == 3 && previous < 3
        let next = self.groups.dropFirst(index + 1).first?.separator
        return next == "-" || next == "." || !isUniform && group.digits.hasPrefix("0")
    }

    private func mayEnd(_ range: Range<Int>) -> Bool {
        guard range.upperBound < self.groups.count else {
            let next = Array(self.after.prefix(2))
            if self.groups[range.lowerBound].separator.contains("+") { return next.first?.isCurrencySymbol != true }
            guard let first = next.first else { return true }
            if next.count == 2, next[1].isNumber, first == "," || first == ":" {
                // In a table, a comma separates fields. Decimals and minutes have one or two digits.
                let rest = self.after.dropFirst().drop(while: \.isNumber)
                return first == ","
                    && (self.before.last == "," || self.after.count - rest.count > 3 || rest.first == ",")
            }
            return first == "x" || !(first.isASCII && first.isLetter || first == "_" || first == "%")
        }
        let next = self.groups[range.upperBound]
        let last = self.groups[range.upperBound - 1]
        if self.isBoundary(range.upperBound) || self.groups[range.lowerBound].separator.contains("+") { return true }
        // A longer row of equal groups is a card, an amount or a tracking number.
        let isRow = next.separator == last.separator && next.digits.count == last.digits.count
        return next.separator.contains(" ") && !isRow
    }

    /// Whether a number clearly ends before this group.
    private func isBoundary(_ index: Int) -> Bool {
        guard index < self.groups.count else { return true }
        let group = self.groups[index]
        guard group.separator.contains(" ") || group.separator == "/" else { return false }
        let rest = self.groups[index...].reduce(0) { $0 + $1.digits.count }
        return self.dateLength(at: index) != nil
            || rest >= 9
                && (group.separator.contains("(") || group.digits.hasPrefix("0") && !group.digits.hasPrefix("00"))
    }

    /// How many groups the date has that begins here.
    private func dateLength(at index: Int) -> Int? {
        let parts = Array(self.groups[index...].prefix(4))
        guard parts.count >= 3, !parts[0].separator.contains("+"), parts[1].separator == parts[2].separator,
            [".", "/", "-", ". "].contains(parts[1].separator),
            parts.count == 3 || parts[3].separator != parts[2].separator
        else { return nil }
        let sizes = parts.prefix(3).map(\.digits.count)
        let values = parts.prefix(3).map { Int($0.digits) ?? 0 }
        let (year, others) = sizes[0] == 4 ? (0, [1, 2]) : (2, [0, 1])
        let isYear = sizes[year] == 2 || sizes[year] == 4 && 1900..<2200 ~= values[year]
        return isYear && others.allSatisfy { sizes[$0] <= 2 && 1...31 ~= values[$0] } ? 3 : nil
    }

    private func isPhone(_ range: Range<Int>, label: NumberLabel) -> Bool {
        let groups = Array(self.groups[range])
        let digits = groups.map(\.digits).joined()
        let sizes = groups.map(\.digits.count)
        let separators = groups.dropFirst().map(\.separator)
        let count = digits.count
        if groups[0].separator.contains("+") {
            let isDecimal = separators == ["."] && sizes[1] < 8
            return 8...15 ~= count && !isDecimal
        }
        // No order or account is written like "(415) 555-2671".
        let hasAreaCode = groups[0].separator == "(" && separators.first?.contains(")") == true
        guard label != .other || hasAreaCode && sizes.count > 2, 7...17 ~= count else { return false }
        // Dots beside spaces are decimals or times, and a dash between spaces is mostly a range.
        let hasDots = separators.contains(".")
        guard !hasDots || sizes.count > 2 && separators.dropFirst().allSatisfy({ $0 == "." }) else {
            return label == .phone && sizes == [3, 4]
        }
        if label == .phone { return count <= (digits.hasPrefix("00") ? 15 : 13) }
        if separators == [".", ".", "."], groups.allSatisfy({ Int($0.digits) ?? 256 < 256 }) { return false }
        if digits.hasPrefix("00") { return sizes.count > 1 && 11...15 ~= count && !digits.hasPrefix("000") }
        if digits.hasPrefix("0") { return Self.hasTrunkShape(digits, sizes, separators) }
        if hasAreaCode { return 2...3 ~= sizes[0] && 9...11 ~= count }
        return Self.hasLocalShape(groups, separators)
    }

    /// Most countries begin a national number with 0.
    private static func hasTrunkShape(_ digits: String, _ sizes: [Int], _ separators: [String]) -> Bool {
        let count = digits.count
        guard sizes.count > 1 else {
            return 10...11 ~= count || count == 12 && ["015", "016", "017", "08"].contains(where: digits.hasPrefix)
        }
        // A social security number, and a ZIP+4 code.
        if separators.allSatisfy({ $0 == "-" }), sizes == [3, 2, 4] || sizes == [5, 4] { return false }
        let isExtension = separators.last == "-" && separators.first != "-"
        let isList = sizes.allSatisfy { $0 == 2 } && count != 10
        return 9...13 ~= count && 2...6 ~= sizes[0] && !isList
            && (sizes[sizes.count - 1] > 1 && (count < 13 || sizes.count < 4) || isExtension)
    }

    private static func hasLocalShape(_ groups: [Group], _ separators: [String]) -> Bool {
        let digits = Array(groups.map(\.digits).joined())
        let sizes = groups.map(\.digits.count)
        guard sizes.count > 1 else {
            // North America and India; then North America with its 1, and China.
            if digits.count == 10 { return digits[0] >= "2" && digits[3] >= "2" || digits[0] >= "6" }
            return digits.count == 11 && digits[0] == "1" && digits[1] >= "2"
        }
        guard self.shapes[sizes]?.contains(digits[0]) == true, !separators.contains("/") || sizes == [3, 3, 4] else {
            return false
        }
        let values = groups.compactMap { Int($0.digits) }
        switch sizes {
        case [3, 3, 3]: return !separators.contains(".") && values[2] != 0
        case [2, 2, 2, 2]: return values != values.sorted() && separators.allSatisfy { $0 == " " }
        case [4, 4]: return separators == [" "] && !values.allSatisfy { $0.isMultiple(of: 100) }
        case [5, 5]: return !values.allSatisfy { $0.isMultiple(of: 100) }
        case [3, 7]: return separators == [" "]
        case [2, 4, 4], [2, 3, 4], [2, 5, 4]: return separators[0] == " "
        default: return true
        }
    }
}
