/// The identity of a node: the first 128 bits of BLAKE2b(public key).
///
/// A human-readable name is a tag. A wiped disk makes a new key, hence a new identity.
public struct NodeID: Hashable, Comparable, Sendable {
    public var high: UInt64
    public var low: UInt64

    public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    public static func < (left: NodeID, right: NodeID) -> Bool {
        (left.high, left.low) < (right.high, right.low)
    }
}

/// The identity of a mesh: 128 random bits made once, authenticated with every packet and stream.
public struct ClusterID: Hashable, Sendable {
    public var high: UInt64
    public var low: UInt64

    public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }
}

extension NodeID: CustomStringConvertible {
    /// 32 lower-case hexadecimal digits.
    public var description: String { hexadecimal(self.high, self.low) }

    /// The first 8 digits: enough for people, never a key.
    public var short: String { String(hexadecimal(self.high).prefix(8)) }

    public init?(_ text: some StringProtocol) {
        guard let (high, low) = parseHexadecimal128(text) else { return nil }
        self.init(high: high, low: low)
    }
}

extension ClusterID: CustomStringConvertible {
    /// 32 lower-case hexadecimal digits.
    public var description: String { hexadecimal(self.high, self.low) }

    public init?(_ text: some StringProtocol) {
        guard let (high, low) = parseHexadecimal128(text) else { return nil }
        self.init(high: high, low: low)
    }
}

public func hexadecimal(_ value: UInt64) -> String {
    unsafe String(unsafeUninitializedCapacity: 16) { digits in
        unsafe writeHexadecimal(value, to: digits, at: 0)
        return 16
    }
}

/// 32 lower-case digits, written into one string: every message that is acknowledged has some.
func hexadecimal(_ high: UInt64, _ low: UInt64) -> String {
    unsafe String(unsafeUninitializedCapacity: 32) { digits in
        unsafe writeHexadecimal(high, to: digits, at: 0)
        unsafe writeHexadecimal(low, to: digits, at: 16)
        return 32
    }
}

private func writeHexadecimal(_ value: UInt64, to digits: UnsafeMutableBufferPointer<UInt8>, at start: Int) {
    for place in 0..<16 {
        let digit = UInt8(truncatingIfNeeded: value >> (60 - 4 * place)) & 15
        unsafe digits[start + place] = digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10
    }
}

func parseHexadecimal128(_ text: some StringProtocol) -> (UInt64, UInt64)? {
    guard text.utf8.count == 32, text.utf8.allSatisfy({ $0 != UInt8(ascii: "+") && $0 != UInt8(ascii: "-") }),
        let high = UInt64(text.prefix(16), radix: 16), let low = UInt64(text.suffix(16), radix: 16)
    else { return nil }
    return (high, low)
}
