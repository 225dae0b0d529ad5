internal import MeshAPI
package import MeshDocuments
package import MeshEngine
package import MeshJournal
package import MeshModels
package import MeshRuns

/// An agent's `spec.memory` and `spec.knowledge`.
package struct MemorySpec: Sendable {
    package enum Strategy: Equatable, Sendable {
        case slidingWindow
        /// Once more than `after` exchanges are not in the summary, all but the last `kept` go into it.
        case summary(kept: Int, after: Int)
        case tokenBudget(Int)
    }

    package struct Semantic: Sendable, Decodable {
        package let embeddings: EmbeddingSpec
        package let store: (any ExternalVectorStore)?
        package let threshold: Double
        package let resultsMax: Int
        /// Nil if the definition does not say.
        package var isPerSession: Bool?

        package init(from decoder: any Decoder) throws {
            let fields = try FieldReader(decoder)
            guard let embeddings = try fields.optional("embeddings", as: EmbeddingSpec.self) else {
                throw fields.unsupported(
                    "embeddings", "is missing", hint: "name a model, such as {provider: mesh, model: NAME}")
            }
            self.embeddings = embeddings
            self.store = try VectorStores.read(fields)
            self.threshold = try fields.similarityThreshold() ?? 0.75
            self.resultsMax = try fields.integer("max_results", in: 1...50) ?? 10
            self.isPerSession = try fields.choice("scope", among: ["agent", "session"]).map { $0 == "session" }
        }

        package func scope(of run: RunContext) -> MemoryScope {
            MemoryScope(
                run.agent, isPerSession: self.isPerSession == true, session: run.session, owner: run.owner,
                user: run.endUser)
        }

        /// A run without a user recalls only its own session, unless the definition has `scope: agent`.
        package func recalled(by run: RunContext) -> [PassageFilter] {
            let scope = self.scope(of: run)
            guard run.endUser == nil, self.isPerSession != false else { return scope.recalled }
            return run.session == nil ? [] : [scope.unnamed]
        }
    }

    /// The RAG pipeline that is asked before each run.
    package struct Knowledge: Sendable {
        package var pipeline: String
        package var resultsMax: Int?
        package var filter: FilterTemplate?
    }

    private static let exchangesDefault = 25

    /// How many turns of the conversation the model sees at most. An exchange is two turns.
    var turnsMax: Int?
    package var strategy = Strategy.slidingWindow
    /// A session is deleted when it has had no run for so long.
    package var timeToLive: Duration?
    @Boxed package var semantic: Semantic? = nil
    package var episodic: (recalled: Int, isPerSession: Bool)?
    package var knowledge: Knowledge?
    /// It has a `copy_to`, which `SessionCopier` reads.
    package var isCopied = false

    package var exchangesMax: Int { self.turnsMax.map { ($0 + 1) / 2 } ?? Self.exchangesDefault }

    package var window: SessionRun.Window {
        switch self.strategy {
        case .summary(let kept, let after): .summarized(kept: kept, above: after)
        case .slidingWindow where self.turnsMax == nil: .blocks(self.exchangesMax)
        case .slidingWindow, .tokenBudget: .exact(self.exchangesMax)
        }
    }

    package init(in spec: FieldReader) throws {
        let memory = try spec.section("memory")
        if let fields = try memory?.section("conversational") { try self.readConversational(fields) }
        self.isCopied = try memory?.newer("copy_to") { try memory?.optional("copy_to", as: CopyStore.self) } != nil
        self.semantic = try memory?.optional("semantic", as: Tolerated<Semantic>.self)?.value
        if let fields = try memory?.section("episodic") {
            try fields.ignoreBackend(canBeCopied: true)
            self.episodic = (
                try fields.integer("recall", in: 0...20) ?? 5,
                try fields.choice("scope", among: ["agent", "session"]) != "agent"
            )
        }
        let shared =
            "is shared between all sessions of one caller, unless their runs name a 'user'; "
            + "set 'scope: session' if they belong to different people"
        if self.semantic?.isPerSession == false { memory?.warn("semantic", shared) }
        if let episodic = self.episodic, !episodic.isPerSession, episodic.recalled > 0 {
            memory?.warn("episodic", shared)
        }
        if let fields = try spec.section("knowledge") {
            try fields.ignoreUnsupported("bundle")
            let resultsMax = try fields.integer("top_k", in: 1...RAGSpec.resultsMax)
            guard try fields.has("pipeline") else { return }
            self.knowledge = Knowledge(
                pipeline: try fields.agentName("pipeline"), resultsMax: resultsMax,
                filter: try FilterTemplate(in: fields))
        }
    }

    private mutating func readConversational(_ fields: FieldReader) throws {
        try fields.ignoreBackend(canBeCopied: true)
        self.turnsMax = try fields.integer("max_turns", in: 0...10_000)
        self.timeToLive = try fields.duration("ttl", in: .milliseconds(1) ... .seconds(365 * 86_400))
        switch try fields.choice("strategy", among: ["sliding_window", "summary", "token_budget"]) {
        case "summary":
            let kept = try fields.integer("keep_turns", in: 0...1_000) ?? 5
            let after = try fields.integer("summarize_after", in: kept + 1...2_000) ?? max(10, 2 * kept)
            self.strategy = .summary(kept: (kept + 1) / 2, after: (after + 1) / 2)
        case "token_budget":
            self.strategy = .tokenBudget(try fields.integer("max_tokens", in: 1...10_000_000) ?? 2_048)
        default: break
        }
    }
}

extension FieldReader {
    /// Accepts the backend that an Astromesh file names, and says that the mesh stores the data instead.
    func ignoreBackend(canBeCopied isCopied: Bool = false) throws {
        if let backend = try self.optional("backend", as: String.self), backend != "mesh" {
            let advice = isCopied ? "; memory.copy_to keeps a copy in PostgreSQL, SQLite or Redis" : ""
            self.warn("backend", "'\(backend.prefix(64))' is not used: the data is stored in the mesh" + advice)
        }
        _ = try self.optional("connection", as: JSONValue.self)
    }

    func similarityThreshold() throws -> Double? {
        guard let value = try self.optional("similarity_threshold", as: Double.self) else { return nil }
        guard (-1...1).contains(value) else { throw self.error("similarity_threshold", "must be from -1 to 1") }
        return value
    }
}
