internal import Glibc

/// The bugs that a debug build has on request, so that the test of a small disk can show that it finds them.
enum StorageFlaw: String {
    /// The journal gives its space back before the table files have its records.
    case earlyRelease = "early_release"
    /// A compaction is not split into ranges that fit the reserve.
    case wholeCompactions = "whole_compactions"
}

#if DEBUG
    // The text is copied at once, and nothing sets this variable.
    private let requested = unsafe getenv("MESHLOCAL_PLANTED").flatMap {
        StorageFlaw(rawValue: unsafe String(cString: $0))
    }

    /// Whether the process was started with this bug.
    func planted(_ bug: StorageFlaw) -> Bool { bug == requested }
#else
    func planted(_ bug: StorageFlaw) -> Bool { false }
#endif
