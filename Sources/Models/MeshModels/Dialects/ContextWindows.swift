internal import Synchronization

/// The windows of the models that a node has called. They outlive definitions, and agents share them.
final class ContextWindows: Sendable {
    private static let countMax = 1_024

    private let entries = Mutex<[String: (window: ContextWindow, changed: ContinuousClock.Instant)]>([:])

    subscript(key: String) -> ContextWindow { self.entries.withLock { $0[key]?.window } ?? ContextWindow() }

    func update(_ key: String, _ change: (inout ContextWindow) -> Void) {
        self.entries.withLock { entries in
            var window = entries[key]?.window ?? ContextWindow()
            change(&window)
            entries[key] = (window, .now)
            if entries.count > Self.countMax, let oldest = entries.min(by: { $0.value.changed < $1.value.changed }) {
                entries[oldest.key] = nil
            }
        }
    }
}
