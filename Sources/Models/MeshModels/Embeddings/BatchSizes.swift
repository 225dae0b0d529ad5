internal import Synchronization

/// How many texts each embedding service takes in one request, as far as this node has learned it.
final class BatchSizes: Sendable {
    private static let standard = 32
    private static let entriesMax = 1_024
    /// The service may have limited the tokens and not the texts, so larger batches are tried again.
    private static let lifetime = Duration.seconds(3_600)

    private let sizes = Mutex<[String: (size: Int, until: ContinuousClock.Instant)]>([:])

    subscript(service: String) -> Int {
        get { self.sizes.withLock { $0[service] }.flatMap { $0.until > .now ? $0.size : nil } ?? Self.standard }
        set {
            self.sizes.withLock { sizes in
                if sizes.count >= Self.entriesMax { sizes.removeAll() }
                sizes[service] = (newValue, .now + Self.lifetime)
            }
        }
    }
}

/// A refusal of an embedding request that may be about its size. Services word that in too many ways to be sure.
struct BatchRefusal: Error {
    private let error: ServerError

    init?(_ failure: ModelFailure) {
        guard case .status(let status, let error, _) = failure, !failure.isTransient, !failure.isOverBudget,
            [400, 413, 422].contains(status) || error.exceedsRate || error.isContextLength
        else { return nil }
        self.error = error
    }

    /// The limit that the error names, or else half.
    func size(below count: Int) -> Int { self.error.numbers.filter { $0 > 1 && $0 < count }.max() ?? count / 2 }
}
