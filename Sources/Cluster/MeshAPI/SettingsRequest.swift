/// What shall be otherwise for the mesh as a whole; nil stays as it is.
public struct SettingsRequest: Hashable, Sendable {
    /// Voters of each partition: 1, 3 or 5.
    public var replicas: Int?
    /// A member that is dead for so long is replaced.
    public var replaceAfter: Duration?

    public init(replicas: Int? = nil, replaceAfter: Duration? = nil) {
        self.replicas = replicas
        self.replaceAfter = replaceAfter
    }
}
