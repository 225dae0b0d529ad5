/// For whom the current task calls models. It orders the queue of a served model, and names a row of the usage ledger.
package struct ModelCaller: Sendable {
    @TaskLocal package static var current = ModelCaller()

    /// Nil outside a run.
    package var agent: String?
    /// The `Caller.id` that pays.
    package var key: String?
    package var namespace: String?
    package var priority = 0
    /// Within a priority, the lanes take turns.
    package var lane = ""
    /// Its client cannot take back text that it has received.
    package var failsFast = false
    /// Whether a budget limits the cost, so that only a model with a price may answer. It may ask the mesh.
    package var needsPrice: @Sendable () async throws -> Bool = { false }

    package init() {}
}
