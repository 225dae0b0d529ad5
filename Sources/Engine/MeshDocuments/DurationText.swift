extension Duration {
    private static let millisecondsByUnit: [Substring: Double] = [
        "ns": 1e-6, "us": 1e-3, "µs": 1e-3, "μs": 1e-3, "ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000,
        "d": 86_400_000, "w": 604_800_000,
    ]

    /// Go's spelling, such as `500ms`, `1.5s` or `1h30m`, with `d` for days and `w` for weeks. It is rounded up to
    /// whole milliseconds.
    public init(parsing text: String) throws(InvalidValue) {
        func isNumeric(_ character: Character) -> Bool { character.isASCII && character.isNumber || character == "." }
        var rest = text == "0" ? "0s" : text[...]
        var milliseconds = 0.0
        repeat {
            let digits = rest.prefix(while: isNumeric)
            let unit = rest[digits.endIndex...].prefix { !isNumeric($0) }
            guard let number = Double(digits), let scale = Self.millisecondsByUnit[unit] else {
                let cause = unit.isEmpty && Double(digits) != nil ? ": \(digits.prefix(64)) has no unit" : ""
                throw InvalidValue("'\(text.prefix(64))' is not a duration such as 500ms, 1.5s, 1h30m or 7d\(cause)")
            }
            milliseconds += number * scale
            rest = rest[unit.endIndex...]
        } while !rest.isEmpty
        guard milliseconds <= 365 * 86_400_000 else { throw InvalidValue("'\(text.prefix(64))' is longer than a year") }
        // Rounding to a tenth of a microsecond first removes the error of binary fractions.
        let exact = (milliseconds * 1e4).rounded() / 1e4
        self = .milliseconds(max(Int64(exact.rounded(.up)), milliseconds > 0 ? 1 : 0))
    }
}
