/// The bug that a test has planted in a state machine, to show that the test would notice it.
///
/// Each site has one spelling, on a line of its own: `if self.settings.planted(.voteNotSynced) { ... }`. Only builds for
/// tests define `PLANTED_BUGS`. In all others this type is empty, and the optimizer removes the sites.
public struct Planted<Bug: Hashable & Sendable>: Hashable, Sendable {
    #if PLANTED_BUGS
        /// Whether this build can have planted bugs.
        public static var isAvailable: Bool { true }

        @usableFromInline let bug: Bug?

        public init(_ bug: Bug? = nil) { self.bug = bug }

        @inlinable public func callAsFunction(_ bug: Bug) -> Bool { self.bug == bug }
    #else
        /// Whether this build can have planted bugs.
        public static var isAvailable: Bool { false }

        public init(_ bug: Bug? = nil) { precondition(bug == nil, "this build has no planted bugs") }

        @inlinable public func callAsFunction(_ bug: Bug) -> Bool { false }
    #endif
}
