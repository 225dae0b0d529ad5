internal import MeshAPI

// The functions of numbers.
extension TemplateFunction {
    static let numberFilters: [String: Self] = [
        "int": conversion(otherwise: 0) { number in
            if number.typeName == "integer" { return number }
            guard let double = number.double, double.isFinite else { return nil }
            guard let whole = number.integer ?? Int(exactly: double.rounded(.towardZero)) else {
                throw TemplateOperator.tooLarge
            }
            return .integer(whole)
        },
        "float": conversion(otherwise: .number(0)) { number in
            guard let double = number.double, double.isFinite else {
                throw AgentError.template("a number is not finite")
            }
            return .number(double)
        },
        "abs": Self { value, _ in
            try (value.number?.double?.sign == .minus ? sign("-") : sign("+")).apply(value, [])
        }.exact(if: StrictEvaluation.takesNoBoolean),
        "round": Self(["precision"]) { value, arguments in
            guard let number = value.number else { throw AgentError.template("cannot round \(value.kindName)") }
            let digits = try arguments[0]?.whole() ?? 0
            // Larger powers of ten are not exact.
            guard -18...22 ~= digits, let scale = Double("1e\(abs(digits))") else {
                throw AgentError.template("'round' takes a precision from -18 to 22")
            }
            guard number.integer != nil || number.typeName == "integer" else {
                return .json(.number(rounded(number.double ?? 0, scale: scale, toFraction: digits >= 0)))
            }
            guard digits < 0 else { return .json(number.normalized) }
            let (whole, step) = (Int128(try value.whole()), Int128(scale))
            let rest = (whole % step + step) % step
            let isUp = 2 * rest > step || 2 * rest == step && !(whole - rest).isMultiple(of: 2 * step)
            guard let result = Int(exactly: whole - rest + (isUp ? step : 0)) else { throw TemplateOperator.tooLarge }
            return .integer(result)
        }.exact(if: StrictEvaluation.takesNoBoolean),
    ]

    /// The operator before a number.
    static func sign(_ symbol: String) -> Self {
        Self { value, _ in
            guard value.number != nil else { throw AgentError.template("\(value.kindName) is not a number") }
            return try TemplateOperator.apply("*", .integer(symbol == "-" ? -1 : 1), value)
        }.exact(if: StrictEvaluation.takesNoBoolean)
    }

    private static func rounded(_ number: Double, scale: Double, toFraction: Bool) -> Double {
        let scaled = toFraction ? number * scale : number / scale
        guard abs(scaled) < 0x1p53 else { return number }
        // Scaling can make a tie of a number that lies beside it, as with 1.115 * 100.
        let error = toFraction ? (-scaled).addingProduct(number, scale) : number.addingProduct(-scaled, scale)
        let isNearTie = abs(scaled - scaled.rounded()) == 0.5 && error != 0
        let whole = scaled.rounded(isNearTie ? error > 0 ? .up : .down : .toNearestOrEven)
        return toFraction ? whole / scale : whole * scale
    }

    /// Its argument is a guess too, unless the subject is missing.
    private static func conversion(
        otherwise: JSONValue, _ convert: @escaping @Sendable (JSONValue) throws -> JSONValue?
    )
        -> Self
    {
        let result: @Sendable (TemplateValue) throws -> JSONValue? = {
            try ($0.number ?? $0.string.flatMap(number(spelled:))).flatMap(convert)
        }
        return Self(["default"]) { try result($0).map(TemplateValue.json) ?? $1[0] ?? .json(otherwise) }
            .exact { (try? result($0)) != nil || $0.isMissing && $1[0] != nil }
    }

    /// Python takes the digits of all scripts, an underscore between two of them, and white space at the ends.
    private static func number(spelled text: String) -> JSONValue? {
        let words = text.unicodeScalars.split(whereSeparator: \.properties.isWhitespace)
        guard words.count == 1 else { return nil }
        let digits = words[0].map { $0.properties.numericType == .decimal ? $0.properties.numericValue : nil }
        var plain = ""
        for (index, scalar) in words[0].enumerated() {
            let isBetweenDigits =
                index > 0 && digits[index - 1] != nil && digits.dropFirst(index + 1).first ?? nil != nil
            if scalar != "_" || !isBetweenDigits { plain += digits[index].map { String(Int($0)) } ?? String(scalar) }
        }
        if let whole = Int(plain), whole != 0 { return .integer(whole) }
        if let number = JSONNumber(plain), number.isDigits, number.double != 0 { return .numeral(number) }
        // Swift would also read hexadecimal numbers, the payload of a NaN, and a text up to a null character.
        return plain.lowercased().utf8.allSatisfy("0123456789+-.einfaty".utf8.contains)
            ? Double(plain).map(JSONValue.number) : nil
    }
}
