/// Where the values of an object's members begin. Of a repeated key, the last counts.
///
/// A struct has few keys, all plain ASCII. Those are compared in place, so decoding it builds no string for a key.
struct JSONMembers {
    private static let plainMax = 32

    private let bytes: [UInt8]
    private var plain: [(key: Range<Int>, start: Int)] = []
    /// The members from the first one that `plain` cannot take.
    private var rest = JSONObject()

    /// The reader is at the opening brace.
    init(_ reader: JSONReader) throws {
        var reader = reader
        self.bytes = reader.bytes
        while try reader.hasItem(isFirst: self.plain.isEmpty && self.rest.isEmpty, before: "}") {
            if self.rest.isEmpty, self.plain.count < Self.plainMax, let key = try reader.plainKey() {
                if self.plain.isEmpty { self.plain.reserveCapacity(16) }
                self.plain.append((key, reader.position))
            } else {
                let key = try reader.key()
                self.rest[key] = .integer(reader.position)
            }
            try reader.skip()
        }
    }

    var keys: [String] {
        var keys: [String] = []
        for (range, start) in self.plain {
            let key = String(decoding: self.bytes[range], as: UTF8.self)
            if self.start(of: key) == start { keys.append(key) }
        }
        for (key, start) in self.rest where self.start(of: key) == start.integer { keys.append(key) }
        return keys
    }

    func start(of key: String) -> Int? {
        if !self.rest.isEmpty, let start = self.rest[key]?.integer { return start }
        let wanted = key.utf8
        let bytes = self.bytes.span
        let count = wanted.count
        search: for (range, start) in self.plain.reversed() where range.count == count {
            var index = range.lowerBound
            for byte in wanted {
                guard bytes[index] == byte else { continue search }
                index += 1
            }
            return start
        }
        return nil
    }
}
