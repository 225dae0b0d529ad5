internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshModels
internal import NIOCore
internal import NIOHTTP1

/// Downloads one file from Hugging Face.
struct HubDownload {
    /// Broken transfers in a row that got no further.
    private static let stallsMax = 3
    /// The hub's CDN refuses a request for all of a very large file.
    private static let rangeBytesMax = 1 << 30

    let file: ModelSource.HubFile
    let commit: String?
    let hub: Hub

    /// Completes the part, verifies it if `expected` is known, and returns its SHA-256.
    func run(into part: PartialFile, expected: String?, progress: (String) -> Void) async throws -> String {
        progress("downloading")
        let head = try await self.head(pinned: expected)
        if let expected, let offered = head.sha256, offered != expected {
            throw ReplicaFailure(
                "the hub's file has the SHA-256 \(offered), and no member has the pinned one, \(expected); "
                    + "to serve the hub's file, name its revision in spec.source, or delete the model and apply it again"
            )
        }
        let size = head.response.headers.first(name: "content-length").flatMap { Int($0) }
        // Without a checksum nothing would show that the two parts come from different versions.
        if expected == nil || size == nil { try part.restart() }
        if let size { try part.expect(size: size) }
        let isResumed = part.size > 0
        try await self.complete(part, size: size, progress: progress)
        let actual = try await part.finish()
        if actual == expected ?? actual, part.size == size ?? part.size { return actual }
        try part.restart()
        // The first bytes may have come from another version, or from a member's damaged copy.
        if isResumed { return try await self.run(into: part, expected: expected, progress: progress) }
        throw ReplicaFailure("the file is corrupt: its SHA-256 is \(actual)" + (expected.map { ", not \($0)" } ?? ""))
    }

    private func head(pinned checksum: String?) async throws -> Hub.Answer {
        do { return try await self.hub.request(.HEAD, self.file, at: self.commit) } catch let failure as ReplicaFailure
        {
            guard let checksum else { throw failure }
            let pin = self.commit.map { "the commit \($0)" } ?? "the SHA-256 \(checksum)"
            throw ReplicaFailure(
                "\(failure.reason). The model is pinned to \(pin), and no member has that file; "
                    + "to serve other weights, delete the model and apply it again")
        }
    }

    private func complete(_ part: PartialFile, size: Int?, progress: (String) -> Void) async throws {
        var furthest = part.size
        var stalls = 0
        while part.size != size {
            do {
                guard try await self.transfer(into: part, size: size, progress: progress) else { return }
            } catch  where !(error is ReplicaFailure) && !Task.isCancelled {
                stalls = part.size > furthest ? 0 : stalls + 1
                furthest = max(furthest, part.size)
                guard stalls < Self.stallsMax else { throw ReplicaFailure(NetworkFailure(error, hiding: nil).message) }
            }
        }
    }

    /// Appends the next range of the file to the part that is there, and returns whether another one follows.
    private func transfer(into part: PartialFile, size: Int?, progress: (String) -> Void) async throws -> Bool {
        let end = min(part.size + Self.rangeBytesMax, size ?? 0)
        let isLarge = size ?? 0 > Self.rangeBytesMax
        let range = isLarge ? "bytes=\(part.size)-\(end - 1)" : part.size > 0 ? "bytes=\(part.size)-" : nil
        let response = try await self.hub.request(.GET, self.file, at: self.commit, range: range).response
        if response.status.code != 206 { try part.restart() }
        for try await buffer in response.body {
            try await part.append(Array(buffer: buffer))
            guard part.size <= size ?? .max else { throw ReplicaFailure("the server sent more than it announced") }
            progress("downloading " + Human.bytes(part.size, of: size))
        }
        return response.status.code == 206 && part.size >= end && part.size < size ?? 0
    }
}
