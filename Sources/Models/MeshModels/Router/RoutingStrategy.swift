internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// The order in which a group's models are tried. Ties keep the order of the definition.
enum RoutingStrategy: String, Sendable, CaseIterable {
    case costOptimized = "cost_optimized"
    case latencyOptimized = "latency_optimized"
    case qualityFirst = "quality_first"
    case roundRobin = "round_robin"
    case capabilityMatch = "capability_match"

    /// Indexes of `candidates`, at least one.
    ///
    /// - Parameter turn: how many requests the group has had before this one.
    func order(
        _ candidates: [ModelCandidate], for request: ChatRequest, latencies: [Duration?], turn: Int
    ) throws(AgentError) -> [Int] {
        let all = Array(candidates.indices)
        switch self {
        case .qualityFirst: return all
        case .costOptimized: return all.sorted { candidates[$0].price.total < candidates[$1].price.total }
        // A model that was never measured goes first, or it would never be.
        case .latencyOptimized: return all.sorted { (latencies[$0] ?? .zero) < (latencies[$1] ?? .zero) }
        case .roundRobin: return all.map { ($0 + turn % all.count) % all.count }
        case .capabilityMatch:
            let needs = ModelCapability.needed(by: request)
            let able = all.filter { candidates[$0].capabilities.isSuperset(of: needs) }
            guard able.isEmpty else { return able }
            throw AgentError(
                .modelNoEligibleProvider,
                "no model has the capability \(needs.map(\.rawValue).sorted().joined(separator: " and "))",
                hint: "add such a model, or correct the models' capabilities")
        }
    }
}

enum ModelCapability: String, Sendable, CaseIterable, Decodable {
    case tools
    case structuredOutput = "structured_output"

    static func needed(by request: ChatRequest) -> Set<Self> {
        if !request.tools.isEmpty { return [.tools] }
        return request.responseSchema == nil ? [] : [.structuredOutput]
    }

    init(from decoder: any Decoder) throws {
        guard let known = Self(rawValue: try decoder.singleValueContainer().decode(String.self)) else {
            throw decoder.error(
                "is not a capability", hint: "use \(Self.allCases.map(\.rawValue).joined(separator: " or "))")
        }
        self = known
    }
}

/// What a million tokens cost, in any one currency.
struct ModelPrice: Sendable {
    /// Otherwise the model counts as free.
    let isGiven: Bool
    private let input: Double
    private let output: Double
    private let cachedInput: Double
    private let cacheWrite: Double

    /// `cache` gives the default prices of cached input, as multiples of the price of input.
    init(_ fields: FieldReader?, cache: (read: Double, write: Double)) throws {
        func amount(_ key: String, default standard: Double? = nil) throws -> Double {
            guard let fields else { return 0 }
            if let standard, try !fields.has(key) { return standard }
            let value = try fields.required(key, as: Double.self)
            guard (0...1e9).contains(value) else {
                throw fields.error(key, "must be from 0 to 1000000000", hint: "give the price of a million tokens")
            }
            return value
        }
        self.isGiven = fields != nil
        self.input = try amount("input")
        self.output = try amount("output")
        self.cachedInput = try amount("cached_input", default: self.input * cache.read)
        self.cacheWrite = try amount("cache_write", default: self.input * cache.write)
    }

    var total: Double { self.input + self.output }

    func cost(of usage: Usage) -> Double {
        let cached = Double(usage.tokensCached ?? 0)
        let written = Double(usage.tokensCacheWrite ?? 0)
        let fresh = max(0, Double(usage.tokensIn) - cached - written)
        let input = fresh * self.input + cached * self.cachedInput + written * self.cacheWrite
        return (input + Double(usage.tokensOut) * self.output) / 1_000_000
    }
}
