internal import MeshCore
internal import MeshMailboxes

/// The yearly rule at the end of a zone file, such as `CET-1CEST,M3.5.0,M10.5.0/3` (RFC 8536, 3.3).
struct ZoneRule {
    private enum Day {
        /// `Mm.w.d`. Week 5 is the last.
        case weekday(month: Int, week: Int, weekday: Int)
        /// `Jn`, from 1, without 29 February.
        case julian(Int)
        /// `n`, from 0.
        case ordinal(Int)

        init?(_ text: Substring) {
            let parts = text.dropFirst(text.first?.isLetter == true ? 1 : 0).split(separator: ".")
            let numbers = parts.compactMap { UInt16($0).map(Int.init) }
            guard numbers.count == parts.count, numbers.count == (text.first == "M" ? 3 : 1) else { return nil }
            if text.first == "M" {
                guard 1...12 ~= numbers[0], 1...5 ~= numbers[1], numbers[2] <= 6 else { return nil }
                self = .weekday(month: numbers[0], week: numbers[1], weekday: numbers[2])
            } else {
                guard numbers[0] <= 365 else { return nil }
                self = text.first == "J" ? .julian(numbers[0]) : .ordinal(numbers[0])
            }
        }

        /// Days since 1970.
        func number(in year: Int) -> Int {
            switch self {
            case .ordinal(let day): return CivilDate(year, 1, 1).dayNumber + day
            case .julian(let day):
                return day < 60 ? CivilDate(year, 1, 1).dayNumber + day - 1 : CivilDate(year, 3, 1).dayNumber + day - 60
            case .weekday(let month, let week, let weekday):
                let first = CivilDate(year, month, 1)
                let number = first.dayNumber + (weekday - first.weekday + 7) % 7 + 7 * (week - 1)
                return number < first.firstOfNextMonth.dayNumber ? number : number - 7
            }
        }
    }

    private struct Transition {
        var day: Day
        /// Seconds from that day's midnight in UTC.
        var time: Int64
        /// From then on.
        var offset: Int64
    }

    /// None in a zone without daylight saving.
    private var transitions: [Transition] = []

    init?(_ text: String) {
        let parts = text.split(separator: ",")
        guard var rest = parts.first, let standard = Self.takeOffset(from: &rest) else { return nil }
        if rest.isEmpty, parts.count == 1 { return }
        let daylight = Self.takeOffset(from: &rest) ?? standard + 3_600
        guard parts.count == 3, rest.isEmpty, [standard, daylight].allSatisfy(ZoneOffsets.offsets.contains) else {
            return nil
        }
        for (part, before, after) in [(parts[1], standard, daylight), (parts[2], daylight, standard)] {
            let halves = part.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
            guard let day = Day(halves[0]), let time = Self.seconds(halves.count > 1 ? halves[1] : "2") else {
                return nil
            }
            self.transitions.append(Transition(day: day, time: time - before, offset: after))
        }
    }

    /// In order.
    func changes(in year: Int) -> [ZoneOffsets.Change] {
        self.transitions.map {
            ZoneOffsets.Change(at: Int64($0.day.number(in: year)) * 86_400 + $0.time, offset: $0.offset)
        }
        .sorted { $0.at < $1.at }
    }

    /// Takes an abbreviation, such as `CET` or `<+03>`, and the offset after it, which counts westward.
    private static func takeOffset(from text: inout Substring) -> Int64? {
        text = text.first == "<" ? text.drop { $0 != ">" }.dropFirst() : text.drop(while: \.isLetter)
        let offset = text.prefix { $0.isNumber || "+-:".contains($0) }
        text = text[offset.endIndex...]
        return self.seconds(offset).map { -$0 }
    }

    /// `[+-]h[:mm[:ss]]`.
    private static func seconds(_ text: Substring) -> Int64? {
        let parts = text.dropFirst(text.first == "-" ? 1 : 0).split(separator: ":")
        let numbers = parts.compactMap { UInt8($0).map(Int64.init) }
        guard 1...3 ~= parts.count, numbers.count == parts.count else { return nil }
        let seconds = zip(numbers, [3_600, 60, 1]).reduce(0) { $0 + $1.0 * $1.1 }
        return text.first == "-" ? -seconds : seconds
    }
}
