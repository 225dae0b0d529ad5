/// How an engine was fitted into its reservation.
struct EngineFit: Codable, Hashable, Sendable {
    /// The engine's own estimate of the memory that it takes on each device.
    var estimatedBytes: Int?
    /// In tokens.
    var context: Int?
    var warnings: [String] = []
}
