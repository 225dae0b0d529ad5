internal import MeshCapabilities

/// Bytes as people write them: `64MiB`, `1.5GB`, Kubernetes' `512Mi` and `1G`, or a plain number.
public struct ByteCountText: Sendable {
    public var bytes: Int

    public init(parsing text: String) throws(InvalidValue) {
        let tooLarge = InvalidValue("'\(text.prefix(64))' is more than 1024TiB")
        let noSize = "'\(text.prefix(64))' is not a size such as 512KiB, 64Mi or 1GB"
        let quantity: Quantity
        do { quantity = try Quantity(text.last?.isNumber == true ? text + "B" : text) } catch {
            switch error {
            case .tooLarge: throw tooLarge
            case .notExact: throw InvalidValue("'\(text.prefix(64))' is not a whole number of bytes")
            case .unknownUnit(let unit) where ["m", "g", "t", "mb", "gb", "tb"].contains(unit.lowercased()):
                let letter = unit.prefix(1).uppercased()
                throw InvalidValue("\(noSize): write \(letter)iB for a power of 1024, or \(letter)B for one of 1000")
            case .unknownUnit, .notANumber: throw InvalidValue(noSize)
            }
        }
        guard quantity.unit == .bytes else { throw InvalidValue(noSize) }
        guard quantity.steps <= 1 << 50 else { throw tooLarge }
        self.bytes = Int(quantity.steps)
    }

    public init(_ bytes: Int) { self.bytes = bytes }
}

extension ByteCountText: CustomStringConvertible {
    /// In the largest unit that leaves a whole number.
    public var description: String {
        for (shift, unit) in [(30, "GiB"), (20, "MiB")] where self.bytes % (1 << shift) == 0 && self.bytes > 0 {
            return "\(self.bytes >> shift)\(unit)"
        }
        return self.bytes % 1024 == 0 ? "\(self.bytes >> 10)KiB" : "\(self.bytes)B"
    }
}
