/// The estimate of the dead bytes in each table's files. A small file keeps it, so that a restart does not forget what
/// is left to compact. It is only a hint: a file that cannot be read or written is ignored.
struct DeadSpace {
    /// A smaller change is not worth a write.
    private static let changeMin = 4 << 20

    private let path: String
    private var bytes: [Family: Int]
    private var savedTotal = 0

    init(ofDatabase directory: String) {
        self.path = directory + "/dead-bytes"
        let text = String(decoding: (try? SmallFile.read(self.path, limit: 64)) ?? [], as: UTF8.self)
        let numbers = text.split(separator: " ").map { min(max(Int($0) ?? 0, 0), 1 << 60) }
        self.bytes = Dictionary(uniqueKeysWithValues: zip(Family.ofGroups, numbers))
        self.savedTotal = self.total
    }

    var total: Int { self.bytes.values.reduce(0, +) }

    subscript(family: Family) -> Int {
        get { self.bytes[family, default: 0] }
        set {
            self.bytes[family] = newValue
            guard abs(self.total - self.savedTotal) >= Self.changeMin else { return }
            let text = Family.ofGroups.map { "\(self[$0])" }.joined(separator: " ")
            if (try? SmallFile.replace(self.path, with: Array(text.utf8))) != nil { self.savedTotal = self.total }
        }
    }
}
