internal import Glibc

/// The bugs that a debug build has on request, so that the seeded tests can show that they find them.
@usableFromInline
package enum PlantedBug: String, Sendable {
    case currentCallees = "current_callees"
    case dirtyTree = "dirty_tree"
    case forgottenAnswer = "forgotten_answer"
    case sharedAnswer = "shared_answer"
    case assumedUndo = "assumed_undo"
    case ignoredUndo = "ignored_undo"
    case searchByCharacters = "search_by_characters"
    case sameStatus = "same_status"
    case clearDirectory = "clear_directory"
    case canceledFiles = "canceled_files"
    case blindPut = "blind_put"
    case trustedPut = "trusted_put"
    case unheldBase = "unheld_base"
    case freshChild = "fresh_child"
    case assumedChild = "assumed_child"
    case revivedFailure = "revived_failure"
    case repeatedWrite = "repeated_write"
    case lateWriteRecord = "late_write_record"
    case unsoughtMark = "unsought_mark"
    case droppedChange = "dropped_change"
    case editedEnd = "edited_end"
    case assumedPost = "assumed_post"
}

#if DEBUG
    // The text is copied at once, and nothing sets this variable.
    private let requested = unsafe getenv("MESHLOCAL_PLANTED").flatMap {
        PlantedBug(rawValue: unsafe String(cString: $0))
    }

    /// Whether the process was started with this bug. Each site has one spelling: `if planted(.name) { ... }`.
    package func planted(_ bug: PlantedBug) -> Bool { bug == requested }
#else
    @inlinable package func planted(_ bug: PlantedBug) -> Bool { false }
#endif
