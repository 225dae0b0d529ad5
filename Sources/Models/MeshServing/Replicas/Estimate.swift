/// The GPU memory that llama.cpp expects to take at one size of the context.
struct Estimate: Equatable, Sendable {
    /// What a process takes on a GPU besides the engine's buffers.
    static let driverBytes = 512 << 20

    /// In tokens. Nil for the model's limit.
    var context: Int?
    /// On the device that gets the most.
    var bytes: Int
    /// The context's cache, on all devices and the host.
    var cacheBytes: Int
    /// What stays in the host's memory.
    var hostBytes = 0
}

extension Estimate {
    /// Reads the lines `DEVICE MODEL CONTEXT COMPUTE`, in MiB, that `llama-fit-params --fit-print on` prints.
    ///
    /// Of several lines for one device, the largest size in each column counts.
    init?(printed: String, context: Int?, otherBytes: Int) {
        let lines = printed.split(whereSeparator: \.isNewline).compactMap { line -> (Substring, [Int])? in
            let words = line.split(separator: " ")
            let sizes = words.dropFirst().compactMap { UInt32($0) }.map { Int($0) << 20 }
            return words.count == 4 && sizes.count == 3 ? (words[0], sizes) : nil
        }
        let rows = Dictionary(lines) { zip($0, $1).map { max($0, $1) } }
        guard !rows.isEmpty else { return nil }
        let largest = rows.filter { $0.key != "Host" }.map { $0.value.reduce(0, +) }.max() ?? 0
        self.init(
            context: context, bytes: largest + otherBytes + Self.driverBytes,
            cacheBytes: rows.values.reduce(0) { $0 + $1[1] }, hostBytes: rows["Host"]?.reduce(0, +) ?? 0)
    }
}

/// Finds the context that fits a reservation, by doubling or halving the usual one. Each size is estimated once.
struct ContextSearch {
    static let usualTokens = 32_768
    static let tokensMin = 4_096
    private static let tokensMax = 1 << 24

    private let start: Int
    private let isFixed: Bool
    private let measure: @Sendable (Int?) async throws -> Estimate
    private var known: [Int?: Result<Estimate, any Error>] = [:]

    /// - Parameters:
    ///   - fixed: the context that the definition sets, or 0 for the model's limit.
    ///   - parts: the number of requests among which the context is divided.
    ///   - measure: estimates a context, or with nil the model's limit.
    init(fixed: Int?, parts: Int = 1, measure: @escaping @Sendable (Int?) async throws -> Estimate) {
        self.start = fixed ?? Self.usualTokens * parts
        self.isFixed = fixed != nil
        self.measure = measure
    }

    /// At the definition's context, or else at the usual one or the model's limit, whichever is less.
    mutating func usual() async throws -> Estimate {
        guard self.isFixed else { return try await self.limited(self.start) }
        return try await self.measured(self.start > 0 ? self.start : nil)
    }

    /// At the largest context that fits. If none does, at the smallest.
    mutating func largest(within bytes: Int) async throws -> Estimate {
        var best = try await self.usual()
        guard !self.isFixed else { return best }
        var tokens = self.start
        if best.bytes > bytes {
            while best.bytes > bytes, tokens > Self.tokensMin {
                tokens = max(tokens / 2, Self.tokensMin)
                best = try await self.limited(tokens)
            }
            return best
        }
        if let whole = try? await self.measured(nil), whole.bytes <= bytes { return whole }
        while tokens < Self.tokensMax, let next = try? await self.limited(tokens * 2), next.bytes <= bytes {
            (best, tokens) = (next, tokens * 2)
        }
        return best
    }

    /// The bytes at the usual context and at each half of it, down to the first that fits or else to the smallest.
    mutating func sizes(downTo bytes: Int) async throws -> [Int] {
        var sizes = [try await self.usual().bytes]
        var tokens = self.start
        while !self.isFixed, sizes[sizes.count - 1] > bytes, tokens > Self.tokensMin {
            tokens = max(tokens / 2, Self.tokensMin)
            sizes.append(try await self.limited(tokens).bytes)
        }
        return sizes
    }

    /// The tool does not print the model's limit, but a context has reached it if its cache is as large.
    private mutating func limited(_ tokens: Int) async throws -> Estimate {
        let estimate = try await self.measured(tokens)
        // The tool aborts if the cache of the model's limit exceeds the largest buffer that the device supports.
        guard let whole = try? await self.measured(nil), estimate.cacheBytes >= whole.cacheBytes else {
            return estimate
        }
        return whole
    }

    private mutating func measured(_ tokens: Int?) async throws -> Estimate {
        if let result = self.known[tokens] { return try result.get() }
        let result: Result<Estimate, any Error>
        do { result = .success(try await self.measure(tokens)) } catch { result = .failure(error) }
        self.known[tokens] = result
        return try result.get()
    }
}
