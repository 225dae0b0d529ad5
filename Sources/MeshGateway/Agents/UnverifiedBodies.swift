internal import HTTPTypes
internal import MeshCore
internal import Synchronization

/// Reads bodies whose signature can be checked only at their end. Anyone may send them, so few may be large at a time.
final class UnverifiedBodies: Sendable {
    private static let smallBytesMax = 1 << 20
    /// GitHub's events have up to 25 MB.
    private static let bytesMax = 32 << 20
    private static let largeMax = 4
    private static let timeout = Duration.seconds(30)

    private let largeCount = Mutex(0)

    func read(_ request: RoutedRequest) async throws -> [UInt8] {
        try request.checkIsUncompressed()
        guard request.headers[.contentLength].flatMap({ Int($0) }) ?? 0 <= Self.bytesMax else {
            throw MeshError.bodyTooLarge(Self.bytesMax)
        }
        let deadline = ContinuousClock.now + Self.timeout
        var body = [UInt8]()
        var isLarge = false
        defer { if isLarge { self.largeCount.withLock { $0 -= 1 } } }
        while let piece = try await request.upload() {
            body += piece
            guard body.count <= Self.bytesMax else { throw MeshError.bodyTooLarge(Self.bytesMax) }
            guard .now < deadline else {
                throw HTTPFailure(
                    .requestTimeout, "deadline_exceeded", "the body did not arrive within \(Self.timeout)",
                    hint: "send it faster")
            }
            guard !isLarge, body.count > Self.smallBytesMax else { continue }
            isLarge = true
            guard self.largeCount.withLock({ exchange(&$0, with: $0 + 1) }) < Self.largeMax else {
                throw MeshError(
                    .unavailable, "this node is already receiving \(Self.largeMax) events of more than 1 MiB",
                    hint: "send it again", retryAfter: .seconds(5))
            }
        }
        return body
    }
}
