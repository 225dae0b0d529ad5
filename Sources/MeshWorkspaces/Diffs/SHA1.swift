/// SHA-1 as RFC 3174 defines it, which libsodium lacks. It names objects for git, and protects nothing.
struct SHA1 {
    private static let blockBytes = 64

    private var state: [UInt32] = [0x6745_2301, 0xEFCD_AB89, 0x98BA_DCFE, 0x1032_5476, 0xC3D2_E1F0]
    private var words = [UInt32](repeating: 0, count: 80)
    /// Less than a block.
    private var pending: [UInt8] = []
    private var count = 0

    mutating func add(_ bytes: [UInt8]) {
        let input = self.pending + bytes
        let whole = input.count - input.count % Self.blockBytes
        for start in stride(from: 0, to: whole, by: Self.blockBytes) { self.addBlock(of: input, at: start) }
        self.pending = Array(input[whole...])
        self.count += bytes.count
    }

    mutating func finish() -> [UInt8] {
        let bits = self.count * 8
        self.add([0x80])
        while self.pending.count != Self.blockBytes - 8 { self.add([0]) }
        self.add((0..<8).reversed().map { UInt8(truncatingIfNeeded: bits >> (8 * $0)) })
        return self.state.flatMap { word in (0..<4).reversed().map { UInt8(truncatingIfNeeded: word >> (8 * $0)) } }
    }

    private mutating func addBlock(of input: [UInt8], at start: Int) {
        func rotated(_ word: UInt32, by bits: UInt32) -> UInt32 { word << bits | word >> (32 - bits) }
        for index in 0..<16 {
            var word: UInt32 = 0
            for offset in 0..<4 { word = word << 8 | UInt32(input[start + 4 * index + offset]) }
            self.words[index] = word
        }
        for index in 16..<80 {
            let recent = self.words[index - 3] ^ self.words[index - 8]
            self.words[index] = rotated(recent ^ self.words[index - 14] ^ self.words[index - 16], by: 1)
        }
        var (a, b, c, d, e) = (self.state[0], self.state[1], self.state[2], self.state[3], self.state[4])
        for index in 0..<80 {
            let mixed: UInt32 =
                switch index / 20 {
                case 0: (d ^ (b & (c ^ d))) &+ 0x5A82_7999
                case 1: (b ^ c ^ d) &+ 0x6ED9_EBA1
                case 2: ((b & c) | (d & (b | c))) &+ 0x8F1B_BCDC
                default: (b ^ c ^ d) &+ 0xCA62_C1D6
                }
            let next = rotated(a, by: 5) &+ mixed &+ e &+ self.words[index]
            (a, b, c, d, e) = (next, a, rotated(b, by: 30), c, d)
        }
        self.state[0] &+= a
        self.state[1] &+= b
        self.state[2] &+= c
        self.state[3] &+= d
        self.state[4] &+= e
    }
}
