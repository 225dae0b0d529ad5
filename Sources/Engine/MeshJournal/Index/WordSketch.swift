internal import MeshAPI

/// A Bloom filter of every three consecutive bytes in a run's input, output and error, in lower case and NFC.
///
/// A search reads only the runs whose sketch may contain its words. This is a stored format.
package struct WordSketch {
    private static let sizes = 16...4_096

    private(set) var bytes: [UInt8]

    package init(stored bytes: some Sequence<UInt8>) { self.bytes = Array(bytes) }

    /// Nil if a value is in a blob or in a step's text only. A search reads every run without a sketch.
    package init?(accepted entry: [UInt8]?, end: RunEnd) {
        guard let entry, case .accepted(let input, _, nil)? = try? JSON.decode(JournalEntry.self, from: entry),
            end.blob == nil, end.outputStep == nil || end.output != nil
        else { return nil }
        let error = end.error.map { Self.composed("\($0.code)\n\($0.message)".lowercased()) }
        let texts = [Self.text(of: input), end.output.map(Self.text), error].compactMap(\.self)
        let size = texts.reduce(0) { $0 + $1.count } / 2
        self.bytes = Array(repeating: 0, count: min(max(size, Self.sizes.lowerBound), Self.sizes.upperBound))
        for hash in texts.flatMap(Self.hashes) { self.bytes[(hash >> 3) % self.bytes.count] |= 1 << (hash & 7) }
    }

    /// What `mayContain` takes for these words.
    package static func hashes(of words: [String]) -> [Int] {
        words.flatMap { Self.hashes(in: Self.composed($0.lowercased())) }
    }

    package func mayContain(_ hashes: [Int]) -> Bool {
        self.bytes.isEmpty || hashes.allSatisfy { self.bytes[($0 >> 3) % self.bytes.count] & (1 << ($0 & 7)) != 0 }
    }

    /// JSON in plain ASCII has its words as they are, so a run's last turn need not parse it.
    private static func text(of value: RawJSON) -> [UInt8] {
        var previous: UInt8 = 0
        for byte in value.bytes {
            guard byte < 0x80, previous != UInt8(ascii: "\\") || byte != UInt8(ascii: "u") else {
                return Self.composed(RunFilter.text(of: value.value))
            }
            previous = byte
        }
        return value.bytes
    }

    /// A search takes `é` and `e` with a combining accent as equal. FoundationEssentials cannot normalize text.
    private static func composed(_ text: String) -> [UInt8] {
        var bytes: [UInt8] = []
        text._withNFCCodeUnits { bytes.append($0) }
        return bytes
    }

    private static func hashes(in text: [UInt8]) -> [Int] {
        var hashes = [Int]()
        var window = UInt32(0)
        var length = 0
        for byte in text {
            // JSON may escape these, and no word has a space.
            let isBreak = byte <= 0x20 || byte == 0x22 || byte == 0x2F || byte == 0x5C
            let isCapital = byte >= 0x41 && byte <= 0x5A
            length = isBreak ? 0 : length + 1
            window = (window << 8 | UInt32(isCapital ? byte | 0x20 : byte)) & 0xFF_FFFF
            if length >= 3 { hashes.append(Int((window &* 0x9E37_79B1) >> 12)) }
        }
        return hashes
    }
}
