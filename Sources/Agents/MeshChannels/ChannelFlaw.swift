internal import Glibc

/// Faults that a debug build has on request, so that the seeded test of tickets can show that it finds them.
enum ChannelFlaw: String {
    case unsoughtMark = "unsought_mark"
    case droppedChange = "dropped_change"
    case editedEnd = "edited_end"
    case assumedPost = "assumed_post"

    #if DEBUG
        // The text is copied at once, and nothing sets this variable.
        static let current = unsafe getenv("MESHLOCAL_PLANTED").flatMap { Self(rawValue: unsafe String(cString: $0)) }
    #else
        static let current: ChannelFlaw? = nil
    #endif
}
