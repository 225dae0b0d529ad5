internal import Glibc

/// Faults that a debug build has on request, so that the seeded tests can show that they find them.
package enum PlantedBug: String, Sendable {
    case currentCallees = "current_callees"
    case dirtyTree = "dirty_tree"
    case sameStatus = "same_status"
    case clearDirectory = "clear_directory"
    case canceledFiles = "canceled_files"
    case blindPut = "blind_put"
    case trustedPut = "trusted_put"
    case unheldBase = "unheld_base"
    case repeatedWrite = "repeated_write"
    case lateWriteRecord = "late_write_record"

    #if DEBUG
        // The text is copied at once, and nothing sets this variable.
        package static let current = unsafe getenv("MESHLOCAL_PLANTED").flatMap {
            Self(rawValue: unsafe String(cString: $0))
        }
    #else
        package static let current: PlantedBug? = nil
    #endif
}
