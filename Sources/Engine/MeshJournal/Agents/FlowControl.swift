package import MeshDocuments
internal import MeshRuns

/// An agent's `rate` and `concurrency_key`.
package struct FlowControl: Sendable {
    package let rate: RunRate?
    package let key: ConcurrencyKey?

    /// `invalid` makes the error for a field and what is wrong with it.
    package init(rate: String?, key: String?, hasLimit: Bool, invalid: (String, String) -> any Error) throws {
        self.rate = rate.flatMap(RunRate.init)
        self.key = key.flatMap(ConcurrencyKey.init)
        if rate != nil, self.rate == nil {
            throw invalid("rate", "must be 1 to 1000000 runs per s, m, h or d, up to 365d, such as 100/m or 5/10s")
        }
        guard key != nil else { return }
        guard self.key != nil else { throw invalid("concurrency_key", "must be user, session, owner or label.NAME") }
        guard hasLimit else { throw invalid("concurrency_key", "needs max_concurrency, the limit for each key") }
    }

    package init(_ spec: FieldReader) throws {
        let hasLimit = try spec.has("max_concurrency")
        func read(rate: String? = nil, key: String? = nil) throws -> FlowControl {
            try FlowControl(rate: rate, key: key, hasLimit: hasLimit) { spec.error($0, $1) }
        }
        self.rate = try spec.newer("rate", isLimit: true) { try read(rate: spec.optional("rate")).rate }
        self.key = try spec.newer("concurrency_key") { try read(key: spec.optional("concurrency_key")).key }
    }
}

/// What the runs that share one `max_concurrency` have in common. It is stored as its text.
package struct ConcurrencyKey: RawRepresentable, Codable, Hashable, Sendable {
    package let rawValue: String

    package init?(rawValue: String) {
        self.rawValue = rawValue
        let isLabel = self.label.flatMap { try? RunTags.check([$0: ""]) } != nil
        guard isLabel || ["user", "session", "owner"].contains(rawValue) else { return nil }
    }

    private var label: String? { self.rawValue.hasPrefix("label.") ? String(self.rawValue.dropFirst(6)) : nil }

    /// A segment of the gate's path. Users and sessions belong to their owner. Runs without a value share one.
    func segment(tags: RunTags?, session: String?, owner: String?) -> String {
        let value: String? =
            switch self.rawValue {
            case "user": tags?.user.map { digest(owner ?? "", $0) }
            case "session": session.map { digest(owner ?? "", $0) }
            case "owner": owner
            default: self.label.flatMap { tags?.labels?[$0] }
            }
        return digest(self.rawValue, value ?? "")
    }
}

/// At most `count` runs begin in any `period`. It is stored as its text, such as `100/m` or `5/10s`.
package struct RunRate: RawRepresentable, Codable, Hashable, Sendable {
    private static let units: [Character: UInt64] = ["s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000]

    package let rawValue: String
    package let count: Int
    /// In milliseconds.
    package let period: UInt64

    package init?(rawValue: String) {
        let parts = rawValue.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, let count = Int(parts[0]), let unit = parts[1].last.flatMap({ Self.units[$0] }),
            let length = parts[1].count == 1 ? 1 : UInt32(parts[1].dropLast())
        else { return nil }
        self.rawValue = rawValue
        self.count = count
        self.period = UInt64(length) * unit
        guard 1...1_000_000 ~= count, 1...RunStart.delayMax ~= self.period else { return nil }
    }
}
