internal import MeshAPI

/// The binary operators other than `and` and `or`.
enum TemplateOperator {
    static let tooLarge = AgentError.template("a number is too large")

    static func apply(_ symbol: String, _ left: TemplateValue, _ right: TemplateValue) throws(AgentError)
        -> TemplateValue
    {
        switch symbol {
        case "~": return .string(left.rendered + right.rendered)
        case "==", "!=": return .bool((left.identity == right.identity) == (symbol == "=="))
        case "<": return .bool(try self.isLess(left, right))
        case ">": return .bool(try self.isLess(right, left))
        case "<=": return .bool(try !self.isLess(right, left))
        case ">=": return .bool(try !self.isLess(left, right))
        case "in": return .bool(try self.finds(left, in: right))
        case "+":
            if let first = left.string, let second = right.string { return .string(first + second) }
            if let first = left.elements, let second = right.elements, left.isTuple == right.isTuple {
                return left.isTuple ? .tuple(first + second) : .list(first + second)
            }
        case "*":
            if let text = left.string ?? right.string, let count = (left.number ?? right.number)?.integer {
                return .string(try self.repeated(text, count: count))
            }
        default: break
        }
        guard let first = left.number, let second = right.number else {
            throw .template("cannot apply '\(symbol)' to \(left.kindName) and \(right.kindName)")
        }
        return .json(try self.arithmetic(symbol, first, second))
    }

    static func isLess(_ left: TemplateValue, _ right: TemplateValue) throws(AgentError) -> Bool {
        if let first = left.number, let second = right.number { return first.isBelow(second) }
        if let first = left.string, let second = right.string {
            return first.utf8.lexicographicallyPrecedes(second.utf8)
        }
        guard let first = left.elements, let second = right.elements, left.isTuple == right.isTuple else {
            throw .template("cannot compare \(left.kindName) with \(right.kindName)")
        }
        guard let pair = zip(first, second).first(where: { $0.identity != $1.identity }) else {
            return first.count < second.count
        }
        return try self.isLess(pair.0, pair.1)
    }

    static func repeated(_ text: String, count: Int) throws(AgentError) -> String {
        let count = min(max(0, count), TemplateRenderer.bytesMax + 1)
        try TemplateRenderer.requireSize(text.utf8.count * count)
        return text.isEmpty ? "" : String(repeating: text, count: count)
    }

    private static func finds(_ part: TemplateValue, in whole: TemplateValue) throws(AgentError) -> Bool {
        if let text = whole.string, !part.isMissing {
            guard let part = part.string else { throw .template("cannot search a string for \(part.kindName)") }
            if planted(.searchByCharacters) { return part.isEmpty || text.contains(part) }
            return text.includes(part)
        }
        let wanted = part.identity
        if try whole.items().contains(where: { $0.identity == wanted }) { return true }
        guard !whole.isMapping || whole.member(part) == nil else {
            throw .template("the key \(part.rendered) is of another type than \(part.kindName); use 'string' or 'int'")
        }
        return false
    }

    private static func arithmetic(_ symbol: String, _ left: JSONValue, _ right: JSONValue) throws(AgentError)
        -> JSONValue
    {
        let (first, second) = (left.double ?? 0, right.double ?? 0)
        if second == 0, ["/", "//", "%"].contains(symbol) { throw .template("division by zero") }
        if [left, right].allSatisfy({ $0.integer != nil || $0.typeName == "integer" }) {
            guard let first = left.integer, let second = right.integer else { throw self.tooLarge }
            return try self.arithmetic(symbol, Int128(first), Int128(second))
        }
        // The remainder has the sign of the divisor. It is exact, and a quotient is not: `1 // 0.1` is 9.
        let rest = first.truncatingRemainder(dividingBy: second)
        let wraps = rest != 0 && (rest < 0) != (second < 0)
        let quotient = (first - rest) / second - (wraps ? 1 : 0)
        let floor = quotient.rounded(.down)
        let result: Double =
            switch symbol {
            case "+": first + second
            case "-": first - second
            case "*": first * second
            case "/": first / second
            case "//": Double(signOf: first / second, magnitudeOf: quotient - floor > 0.5 ? floor + 1 : floor)
            default: Double(signOf: second, magnitudeOf: wraps ? rest + second : rest)
            }
        guard result.isFinite else { throw self.tooLarge }
        return .number(result)
    }

    private static func arithmetic(_ symbol: String, _ first: Int128, _ second: Int128) throws(AgentError) -> JSONValue
    {
        if symbol == "/" {
            // Operands as `Double` would be rounded first. The last bit tells whether anything remains.
            let shift = first.magnitude.leadingZeroBitCount
            let (quotient, rest) = (first.magnitude << shift).quotientAndRemainder(dividingBy: second.magnitude)
            let sign: FloatingPointSign = (first < 0) == (second < 0) ? .plus : .minus
            return .number(Double(sign: sign, exponent: -shift, significand: Double(quotient | min(rest, 1))))
        }
        let remainder = second == 0 ? 0 : (first % second + second) % second
        let result: Int128 =
            switch symbol {
            case "+": first + second
            case "-": first - second
            case "*": first * second
            case "//": (first - remainder) / second
            default: remainder
            }
        guard let value = Int(exactly: result) else { throw self.tooLarge }
        return .integer(value)
    }
}
