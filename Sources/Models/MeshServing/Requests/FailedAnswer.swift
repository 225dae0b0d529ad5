internal import MeshModels
internal import Synchronization

/// An engine's 5xx answer, kept while the request tries other replicas. The caller gets it if none does better.
struct FailedAnswer: Error {
    private static let bytesMax = 1 << 20

    /// The answer as the engine gave it. It can be read once.
    let response: ServedResponse
    /// False for an answer that is too long to keep. It must be passed on while its pipe is open.
    let isWhole: Bool

    init(reading response: ServedResponse) async throws {
        var bytes: [UInt8] = []
        while bytes.count <= Self.bytesMax, let next = try await response.next() { bytes += next }
        let isWhole = bytes.count <= Self.bytesMax
        let start = bytes
        let isStartUnread = Atomic(!start.isEmpty)
        self.isWhole = isWhole
        self.response = ServedResponse(status: response.status, contentType: response.contentType) {
            if isStartUnread.exchange(false, ordering: .relaxed) { return start }
            return isWhole ? nil : try await response.next()
        }
    }
}
