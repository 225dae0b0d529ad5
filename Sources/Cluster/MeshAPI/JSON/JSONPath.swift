/// Where a value is within the top one. It is linked, so that coding builds no array unless an error needs one.
final class JSONPath {
    /// The key of an element, or of `super`.
    struct Key: CodingKey {
        static let parent = Key(stringValue: "super")

        private var name: String?
        let intValue: Int?

        var stringValue: String { self.name ?? "Index \(self.intValue ?? 0)" }

        init(stringValue: String) { (self.name, self.intValue) = (stringValue, nil) }
        init(intValue: Int) { self.intValue = intValue }
    }

    private let parent: JSONPath?
    private let key: any CodingKey

    init(_ parent: JSONPath?, _ key: any CodingKey) { (self.parent, self.key) = (parent, key) }

    var keys: [any CodingKey] { sequence(first: self, next: \.parent).map(\.key).reversed() }
}
