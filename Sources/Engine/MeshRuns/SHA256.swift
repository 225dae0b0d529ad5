/// SHA-256 (FIPS 180-4). The library links no cryptography that it could call for it.
package enum SHA256 {
    private static let primes = (2...311).filter { number in !(2..<number).contains { number.isMultiple(of: $0) } }
    private static let initial = Self.primes.prefix(8).map { Self.fraction(ofRoot: 2, of: $0) }
    private static let constants = Self.primes.map { Self.fraction(ofRoot: 3, of: $0) }

    /// The `hash` of docs/reference/worker-protocol.md, which every SDK computes alike.
    package static func digest(of parts: [[UInt8]]) -> String {
        let words = Self.hash(parts.flatMap { Array("\($0.count):".utf8) + $0 })
        return words.prefix(4).map { String(UInt64($0) | 1 << 32, radix: 16).dropFirst() }.joined()
    }

    /// The eight words of the hash.
    package static func hash(_ message: [UInt8]) -> [UInt32] {
        var bytes = message + [0x80] + [UInt8](repeating: 0, count: (119 - message.count % 64) % 64)
        bytes += (0..<8).reversed().map { UInt8(truncatingIfNeeded: (message.count * 8) >> ($0 * 8)) }
        var state = Self.initial
        for start in stride(from: 0, to: bytes.count, by: 64) { Self.compress(bytes[start..<start + 64], into: &state) }
        return state
    }

    private static func compress(_ block: ArraySlice<UInt8>, into state: inout [UInt32]) {
        var words = [UInt32](repeating: 0, count: 64)
        for (index, byte) in block.enumerated() { words[index / 4] = words[index / 4] << 8 | UInt32(byte) }
        for index in 16..<64 {
            let (early, late) = (words[index - 15], words[index - 2])
            let first: UInt32 = Self.rotated(early, 7) ^ Self.rotated(early, 18) ^ (early >> 3)
            let second: UInt32 = Self.rotated(late, 17) ^ Self.rotated(late, 19) ^ (late >> 10)
            words[index] = words[index - 16] &+ first &+ words[index - 7] &+ second
        }
        var (a, b, c, d) = (state[0], state[1], state[2], state[3])
        var (e, f, g, h) = (state[4], state[5], state[6], state[7])
        for (word, constant) in zip(words, Self.constants) {
            let choice: UInt32 = (e & f) ^ (~e & g)
            let majority: UInt32 = (a & b) ^ (a & c) ^ (b & c)
            let mixed: UInt32 = Self.rotated(e, 6) ^ Self.rotated(e, 11) ^ Self.rotated(e, 25)
            let first: UInt32 = h &+ mixed &+ choice &+ constant &+ word
            let second: UInt32 = (Self.rotated(a, 2) ^ Self.rotated(a, 13) ^ Self.rotated(a, 22)) &+ majority
            (a, b, c, d, e, f, g, h) = (first &+ second, a, b, c, d &+ first, e, f, g)
        }
        for (index, word) in [a, b, c, d, e, f, g, h].enumerated() { state[index] &+= word }
    }

    private static func rotated(_ word: UInt32, _ bits: UInt32) -> UInt32 { word >> bits | word << (32 - bits) }

    /// The first 32 bits after the point, found bit by bit.
    private static func fraction(ofRoot degree: Int, of prime: Int) -> UInt32 {
        var root: UInt128 = 0
        for bit in (0..<36).reversed() {
            let larger: UInt128 = root | 1 << bit
            if repeatElement(larger, count: degree).reduce(1, *) <= UInt128(prime) << (32 * degree) { root = larger }
        }
        return UInt32(truncatingIfNeeded: root)
    }
}
