/// A secret that a caller must show.
struct BearerToken: Sendable {
    private let bytes: [UInt8]

    init(_ text: String) { self.bytes = Array(text.utf8) }

    /// The token in an `Authorization` header; nil for another scheme.
    static func offered(in header: String) -> String? {
        let parts = header.split(separator: " ", maxSplits: 1)
        return parts.count == 2 && parts[0].lowercased() == "bearer" ? String(parts[1]) : nil
    }

    /// In a time that depends on the length of what was offered and on nothing else, so that a guess cannot be
    /// improved byte by byte.
    func matches(_ offered: String) -> Bool {
        guard !self.bytes.isEmpty else { return false }
        var difference = offered.utf8.count ^ self.bytes.count
        for (index, byte) in offered.utf8.enumerated() {
            difference |= Int(byte ^ self.bytes[index % self.bytes.count])
        }
        return difference == 0
    }
}
