internal import MeshAPI

/// Writes the sizes in a refusal so that what is needed never looks equal to what is there.
struct SizeText {
    private static let mebibyte = 1 << 20

    private let bytes: Int
    private let isExact: Bool

    init(needed: Int, available: [Int]) {
        self.bytes = needed
        self.isExact = available.contains { $0 < needed && Human.bytes($0) == Human.bytes(needed) }
    }

    /// Rounded up, while all other sizes are rounded down.
    var needed: String { self.isExact ? "\((self.bytes - 1) / Self.mebibyte + 1)MiB" : Human.bytes(self.bytes) }

    func text(_ bytes: Int) -> String { self.isExact ? "\(bytes / Self.mebibyte)MiB" : Human.bytes(bytes) }
}
