internal import MeshAPI
internal import MeshRuns
internal import MeshStore
internal import NIOHTTP1

/// A comment that the channel posts once, and then edits. This is a stored format.
///
/// No forge takes an idempotency key. So the comment begins with a hidden mark, which nobody can guess before it is
/// posted, and a further try first looks for that mark.
struct PostedComment: Codable, Equatable, Sendable {
    private static let markStart = "<!-- meshnode "

    /// The number of the issue or pull request.
    var place: Int
    var mark = randomID()
    var id: Int?
    /// When a post was sent whose outcome is unknown, in the mesh's milliseconds.
    var triedAt: UInt64?
    /// The digest of the text that it has.
    var shown: String?

    private enum CodingKeys: String, CodingKey { case place, mark, id, triedAt, shown }

    /// A token cannot always ask for its own login, and its account may be a member's.
    static func isOwn(_ text: String) -> Bool { text.utf8.starts(with: Self.markStart.utf8) }

    var firstLine: String { "\(Self.markStart)\(self.mark) -->" }
}

extension Ticket {
    /// For 30 seconds, the forge may still be working on a post that got no answer.
    static func mayStillAppear(sentAt time: UInt64) -> Bool { abs(Int(wallClock()) - Int(time)) < 30_000 }

    /// Returns false if the comment does not have the text yet, since an earlier post may still appear.
    /// Without `mayPost`, it only edits a comment that exists.
    func show(_ text: String, in comment: WritableKeyPath<TicketRecord, PostedComment>, mayPost: Bool = true)
        async throws -> Bool
    {
        if planted(.assumedPost), self.record[keyPath: comment].triedAt != nil { return true }
        guard self.record[keyPath: comment].shown != digest(text) else { return true }
        let body: JSONValue = ["body": .string(self.record[keyPath: comment].firstLine + "\n" + text)]
        do {
            var triedAt = self.record[keyPath: comment].triedAt
            if planted(.unsoughtMark) { triedAt = nil }
            if let triedAt {
                let id = try await self.find(self.record[keyPath: comment])
                guard id != nil || !Self.mayStillAppear(sentAt: triedAt) else { return false }
                self.record[keyPath: comment].id = id
                self.record[keyPath: comment].triedAt = nil
            }
            if try await !self.edit(comment, to: body), mayPost { try await self.post(body, as: comment) }
        } catch let failure as ForgeFailure {
            guard try await self.client.isMissing(self.record[keyPath: comment].place, after: failure) else {
                throw failure
            }
        }
        self.record[keyPath: comment].shown = digest(text)
        try await self.save()
        return true
    }

    private func find(_ comment: PostedComment) async throws -> Int? {
        let comments = try await self.client.list("/issues/\(comment.place)/comments").items
        return comments.first { $0["body"]?.string?.utf8.starts(with: comment.firstLine.utf8) == true }?["id"]?.integer
    }

    /// Returns false if there is no such comment, also if somebody has deleted it.
    private func edit(_ comment: WritableKeyPath<TicketRecord, PostedComment>, to body: JSONValue) async throws -> Bool
    {
        guard let id = self.record[keyPath: comment].id else { return false }
        // The write also stops a poller that another has replaced.
        self.record[keyPath: comment].shown = randomID()
        try await self.save()
        do { try await self.client.send(.PATCH, "/issues/comments/\(id)", body) } catch let failure as ForgeFailure
            where failure.isGone
        {
            guard try await self.find(self.record[keyPath: comment]) != id else { throw failure }
            self.record[keyPath: comment].id = nil
            return false
        }
        return true
    }

    private func post(_ body: JSONValue, as comment: WritableKeyPath<TicketRecord, PostedComment>) async throws {
        self.record[keyPath: comment].triedAt = wallClock()
        try await self.save()
        do {
            let posted = try await self.client.send(
                .POST, "/issues/\(self.record[keyPath: comment].place)/comments", body)
            guard let id = posted["id"]?.integer else { return }
            self.record[keyPath: comment].id = id
            self.record[keyPath: comment].triedAt = nil
        } catch let failure as ForgeFailure where !failure.mayHaveTakenEffect {
            self.record[keyPath: comment].triedAt = nil
            try await self.save()
            throw failure
        }
    }
}
