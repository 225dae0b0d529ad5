internal import MeshAPI

// A stored value may have keys that this code does not know, and may lack keys for which this code has defaults. In each
// function here, `self` is the stored JSON, and `read` is what the code encodes after it has decoded that.
extension ExactJSON {
    /// Beyond this many elements of a set, the search for their stored forms would take too long.
    private static let searchedMax = 1_000

    /// The JSON to store after a turn has changed `read` to `written`. It keeps the unknown keys at any depth.
    func updated(from read: ExactJSON, to written: ExactJSON, at path: String) throws(AgentError) -> ExactJSON {
        if written.isIdentical(to: read) { return self }
        if self.isIdentical(to: read) || self.fingerprint == read.fingerprint { return written }
        switch (self, read, written) {
        case (.object(let stored), .object(let read), .object(let written)):
            var result = stored.filter { read[$0.key] == nil }
            for (key, value) in written {
                result[key] = value
                guard let form = stored[key], let old = read[key] else { continue }
                result[key] = try form.updated(from: old, to: value, at: "\(path).\(key)")
            }
            return .object(result)
        case (.array(let stored), .array(let read), .array(let written)):
            return .array(try Self.updated(stored, from: read, to: written, at: path))
        default: return written
        }
    }

    /// The stored JSON with the defaults that `read` has for its missing keys.
    func filled(from read: ExactJSON) -> ExactJSON {
        switch (self, read) {
        case (.object(let stored), .object(let read)): return .object(stored.merging(read) { $0.filled(from: $1) })
        case (.array(var stored), .array(let elements)) where self.fingerprint != read.fingerprint:
            for (index, origin) in Self.origins(of: elements, in: stored) {
                stored[origin] = stored[origin].filled(from: elements[index])
            }
            return .array(stored)
        case (.null, _): return read
        default: return self
        }
    }

    /// How many of its texts and numbers may be an id or a time. A constant that is drawn once in each process looks
    /// like any other constant, so only its many digits tell.
    var generatedCount: Int {
        if let children = self.array ?? self.object?.values { return children.reduce(0) { $0 + $1.generatedCount } }
        let text = self.integer.map { String($0) } ?? self.string ?? self.double.map { String($0) } ?? ""
        return text.utf8.count >= 6 && text.utf8.count { UInt8(ascii: "1")...UInt8(ascii: "9") ~= $0 } >= 6 ? 1 : 0
    }

    /// Unlike `==`, this tells two spellings of `é` apart, and two numbers with the same nearest `Double`.
    func isIdentical(to other: ExactJSON?) -> Bool {
        switch (self, other) {
        case (.string(let left), .string(let right)?):
            left == right
                && (left.utf8Span.isKnownASCII && right.utf8Span.isKnownASCII || left.utf8.elementsEqual(right.utf8))
        case (.integer(let left), .integer(let right)?): left == right
        case (.array(let left), .array(let right)?):
            left.count == right.count && left.indices.allSatisfy { left[$0].isIdentical(to: right[$0]) }
        case (.object(let left), .object(let right)?):
            left.count == right.count && left.allSatisfy { $0.value.isIdentical(to: right[$0.key]) }
        case (.bool, _), (.null, _): self == other
        case (.array, _), (.object, _), (_, nil): false
        case (_, let other?): self.json == other.json
        }
    }

    private static func updated(_ stored: [ExactJSON], from read: [ExactJSON], to written: [ExactJSON], at path: String)
        throws(AgentError) -> [ExactJSON]
    {
        let doubt = AgentError(
            "invalid_state", "the turn would drop stored values in '\(path.prefix(256))' that this code does not know",
            hint: "deploy the code that has stored them, remove them in migrate, or give each element an 'id'")
        let origins = self.origins(of: read, in: stored)
        let (known, paired) = (Set(read.map(\.fingerprint)), Set(origins.values))
        guard stored.indices.allSatisfy({ paired.contains($0) || known.contains(stored[$0].fingerprint) }) else {
            throw doubt
        }
        let forms = read.indices.map { index in origins[index].map { stored[$0] } ?? read[index] }

        // The index in `read` of each written element: in its place, moved, or changed.
        var sources = Pairing(written.indices, read.indices)
        if written.count >= read.count { sources.pairInPlace { written[$0].isIdentical(to: read[$0]) } }
        let unplaced = sources.unusedSources
        sources.pair(by: { JSON.encode(written[$0]) }, { JSON.encode(read[$0]) })
        sources.pair(by: { written[$0]["id"] }, { read[$0]["id"] })
        if written.count == read.count {
            sources.pairInPlace { read[$0]["id"] == nil && written[$0].texts == read[$0].texts }
        }
        // An element that is left has been removed, unless a new element or its twin may be the same one.
        let moved = Dictionary(grouping: Set(unplaced).subtracting(sources.unusedSources)) { read[$0] }
        for index in sources.unusedSources {
            let hasTwin = moved[read[index]]?.contains { forms[$0] != forms[index] } == true
            let mayHaveChanged = sources.pairs.count < written.count && read[index]["id"] == nil
            if hasTwin || mayHaveChanged && forms[index].hasKeys(beyond: read[index]) { throw doubt }
        }
        var result = written
        for (index, source) in sources.pairs {
            result[index] = try forms[source].updated(from: read[source], to: written[index], at: "\(path).\(index)")
        }
        return result
    }

    /// The index in `stored` of each element of `read`. A set encodes its elements in any order.
    private static func origins(of read: [ExactJSON], in stored: [ExactJSON]) -> [Int: Int] {
        var origins = Pairing(read.indices, stored.indices)
        if !stored.elementsEqual(read, by: { $0.agrees(with: $1) }) {
            origins.pair(by: { read[$0].fingerprint }, { stored[$0].fingerprint })
            if read.count - origins.pairs.count <= self.searchedMax {
                origins.pair { stored[$1].agrees(with: read[$0]) }
            }
        }
        origins.pair(by: { _ in 0 }, { _ in 0 })
        return origins.pairs
    }

    /// A hash that ignores the order of elements, and members that are null.
    var fingerprint: Int {
        var hasher = Hasher()
        switch self {
        case .array(let elements): hasher.combine(elements.reduce(1) { $0 &+ $1.fingerprint })
        case .object(let members):
            let present = members.filter { $0.value != .null }
            hasher.combine(present.reduce(2) { $0 &+ [$1.key.hashValue, $1.value.fingerprint].hashValue })
        default: hasher.combine(self)
        }
        return hasher.finalize()
    }

    /// The members that are texts, which usually say what an element is about.
    private var texts: JSONObject? { self.object?.filter { $0.value.string != nil } }

    /// Whether the keys that both have hold the same values. It does not look into arrays.
    private func agrees(with read: ExactJSON) -> Bool {
        guard let members = self.object, read.object != nil else {
            return self.array != nil && read.array != nil || self == read
        }
        return members.allSatisfy { key, value in read[key].map(value.agrees(with:)) ?? true }
    }

    func hasKeys(beyond read: ExactJSON) -> Bool {
        switch (self, read) {
        case (.object(let stored), .object):
            stored.contains { key, value in read[key].map(value.hasKeys(beyond:)) ?? (value != .null) }
        case (.array(let stored), .array(let read)):
            Self.origins(of: read, in: stored).contains { stored[$1].hasKeys(beyond: read[$0]) }
        default: false
        }
    }
}

/// Pairs the indices of one list with those of its source. Each pass takes only indices that are still free, in order.
private struct Pairing {
    private(set) var pairs: [Int: Int] = [:]
    private let indices: Range<Int>
    private var isUsed: [Bool]

    init(_ indices: Range<Int>, _ sources: Range<Int>) {
        (self.indices, self.isUsed) = (indices, sources.map { _ in false })
    }

    var unusedSources: [Int] { self.isUsed.indices.filter { !self.isUsed[$0] } }
    private var unpaired: [Int] { self.indices.filter { self.pairs[$0] == nil } }

    mutating func pairInPlace(where matches: (Int) -> Bool) {
        for index in self.unusedSources where self.indices ~= index && self.pairs[index] == nil && matches(index) {
            self.add(index, index)
        }
    }

    mutating func pair<Key: Hashable>(by key: (Int) -> Key?, _ sourceKey: (Int) -> Key?) {
        var groups = Dictionary(grouping: self.unusedSources.reversed(), by: sourceKey)
        for index in self.unpaired { if let key = key(index) { self.add(index, groups[key]?.popLast()) } }
    }

    mutating func pair(where matches: (_ index: Int, _ source: Int) -> Bool) {
        let sources = self.unusedSources
        for index in self.unpaired { self.add(index, sources.first { !self.isUsed[$0] && matches(index, $0) }) }
    }

    private mutating func add(_ index: Int, _ source: Int?) {
        if let source { (self.pairs[index], self.isUsed[source]) = (source, true) }
    }
}
