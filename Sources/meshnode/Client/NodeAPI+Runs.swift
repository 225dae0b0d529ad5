internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshJournal
internal import MeshServices

// Reading runs in parts.
extension NodeAPI {
    private static let readTimeout = Duration.seconds(120)

    /// - Parameter path: of the list, with its filter.
    func runs(at path: String, after: String?, limit: Int, isBrief: Bool) async throws -> RunList {
        let paged =
            path + (path.hasSuffix("?") ? "" : "&") + query(["after": after, "limit": String(limit)]).dropFirst()
        return try await self.decoded(RunList.self, paged + (isBrief ? "&brief=true" : ""), timeout: Self.readTimeout)
            .value
    }

    func run(_ id: String, page: String?) async throws -> (value: RunView, bytes: [UInt8]) {
        let path = Self.path(ofRun: id) + (page.map { query(["page": $0]) } ?? "")
        return try await self.decoded(RunView.self, path, timeout: Self.readTimeout)
    }

    /// Calls `body` with the JSON of each `StepList` of the page, or of the whole run.
    func readSteps(of id: String, in page: RunView.Page?, _ body: ([UInt8]) throws -> Void) async throws {
        struct Position: Decodable { var next: String? }
        var cursor = String?.some(page?.after ?? "0")
        while let after = cursor, after != page?.next {
            let path = Self.path(ofRun: id) + "/steps?after=\(after)"
            let (position, bytes) = try await self.decoded(Position.self, path, timeout: Self.readTimeout)
            try body(bytes)
            cursor = position.next
        }
    }
}
