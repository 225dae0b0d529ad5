/// What the supervisor of workers knows about replaced code, whether or not that code is attached.
package struct OldCode: Equatable, Sendable {
    /// The replicas that stay only for their open runs.
    package var replicas: Set<String> = []
    /// By agent, the versions that have a replica or are about to get one.
    package var awaited: [String: Set<String>] = [:]

    package init() {}
}
