internal import Synchronization

/// What is known about the requests that one model accepts.
struct Dialect: Sendable {
    var quirks: Set<Quirk> = []
    /// The fields and parameters that it refuses.
    var omitted: Set<String> = []
    /// Its limit on output, if that is below the provider's default.
    var tokensMax: Int?
}

/// Keeps what refusals have taught about one model, so that a node is refused once and not in every call.
final class DialectMemory: Sendable {
    /// After so many streams in a row without a reason for their end, the server is taken to send none.
    private static let reasonlessMax = 6

    private let dialect: Mutex<Dialect>
    private let reasons = Mutex((wasEverSent: false, missing: 0))

    init(host: String?) {
        let known = Quirk.signs.filter { $0.hosts.contains(host ?? "") }
        self.dialect = Mutex(Dialect(quirks: Set(known.map(\.quirk))))
    }

    var current: Dialect { self.dialect.withLock { $0 } }

    /// Counts an answer. Returns whether another one may say why it has ended. With `needsProof`, one must have before.
    func note(hasReason: Bool, needsProof: Bool) -> Bool {
        self.reasons.withLock { reasons in
            reasons = hasReason ? (true, 0) : (reasons.wasEverSent, reasons.missing + 1)
            return reasons.missing <= Self.reasonlessMax && (reasons.wasEverSent || !needsProof)
        }
    }

    /// Call it only after an answer: a change that did not help must not affect other requests.
    func keep(_ learned: Dialect) {
        self.dialect.withLock { dialect in
            dialect.quirks.formUnion(learned.quirks.intersection(Quirk.lasting))
            dialect.omitted.formUnion(learned.omitted)
            dialect.tokensMax = learned.tokensMax ?? dialect.tokensMax
        }
    }
}
