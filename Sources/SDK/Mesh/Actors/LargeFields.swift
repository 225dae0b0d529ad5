internal import Logging
internal import MeshAPI
internal import Synchronization

/// Warns once of each field of one type of actor that has grown so large that it slows every turn.
final class LargeFields: Sendable {
    static let bytesMax = 256 << 10

    private let reported = Mutex<Set<String>>([])

    func check(_ changed: JSONObject, at path: String, logger: Logger) {
        for (name, value) in changed where !self.reported.withLock({ $0.contains(name) }) {
            let count = JSON.encode(value).count
            guard count > Self.bytesMax, self.reported.withLock({ $0.insert(name).inserted }) else { continue }
            logger.warning(
                "the field '\(name)' of \(path) has \(count >> 10) KiB, and is written whole with each change; keep what grows in an ActorTable"
            )
        }
    }
}
