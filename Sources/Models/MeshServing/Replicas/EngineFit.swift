/// How an engine was fitted into its reservation.
struct EngineFit: Codable, Hashable, Sendable {
    /// The engine's own estimate of the memory that it takes on each device.
    var estimatedBytes: Int?
    /// What it took on a device at its start. Nil if that is not known.
    var takenBytes: Int?
    /// In tokens.
    var context: Int?
    var warnings: [String] = []
}
