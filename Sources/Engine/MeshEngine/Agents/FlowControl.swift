internal import MeshCore
package import MeshDocuments
internal import MeshRuns
internal import MeshStore

/// An agent's `rate` and `concurrency_key`.
package struct FlowControl: Sendable {
    let rate: RunRate?
    let key: ConcurrencyKey?

    /// `invalid` makes the error for a field and what is wrong with it.
    init(rate: String?, key: String?, hasLimit: Bool, invalid: (String, String) -> any Error) throws {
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
        self.rate = try spec.newer("rate") { try read(rate: spec.optional("rate")).rate }
        self.key = try spec.newer("concurrency_key") { try read(key: spec.optional("concurrency_key")).key }
    }
}

/// What the runs that share one `max_concurrency` have in common. It is stored as its text.
struct ConcurrencyKey: RawRepresentable, Codable, Hashable, Sendable {
    let rawValue: String

    init?(rawValue: String) {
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

extension Agent {
    /// The rate comes last, so that runs that wait for their key's limit do not hold up the others.
    func gates(at name: String, in engine: Engine) throws(MeshError) -> [Gate] {
        let rate = self.flowControl?.rate
        let key = self.flowControl?.key
        if rate != nil, engine.settings.isEphemeral {
            throw MeshError(
                .invalidArgument, "an ephemeral run cannot wait for the rate of \(name)", hint: "make a durable call")
        }
        let limit = self.concurrencyMax.map {
            Gate(path: SystemPath.limit(name).description, capacity: $0, isKept: self.holdsSlot ? true : nil, key: key)
        }
        let pace = rate.map {
            Gate(path: SystemPath.limit(name, "rate").description, capacity: RateWindow.admittedMax, rate: $0)
        }
        return [limit, pace].compactMap(\.self)
    }
}
