internal import MeshCore
package import MeshJournal
package import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

extension ActorClient {
    /// A file without bytes keeps only its name. The blob expires unless an actor claims it.
    package func store(_ files: [ChatFile]) async throws -> Attachments {
        let bytes = files.reduce(into: [UInt8]()) { $0 += $1.bytes ?? [] }
        let blob = bytes.isEmpty ? nil : try await self.writeBlob(bytes)
        var offset = 0
        let stored = files.map { file in
            defer { offset += file.bytes?.count ?? 0 }
            let reference = file.bytes == nil ? nil : blob.map { "\($0.id)@\(offset)" }
            return ChatFile(name: file.name, mediaType: file.mediaType, size: file.size, blob: reference)
        }
        return Attachments(blob: blob, files: stored)
    }

    /// Nil if the file has no bytes, or no longer.
    package func bytes(of file: ChatFile) async throws -> [UInt8]? {
        do {
            if let (blob, range) = file.location { return try await self.read(range, ofBlob: blob) }
            guard let entry = file.blob.flatMap(FileEntry.init(reference:)) else { return nil }
            return try await PackReader(self).read(entry)
        } catch let error as MeshError where error.code == .notFound { return nil }
    }
}

extension RunRequest {
    /// Stores the files of a call, which also count when a repeated request is compared.
    mutating func attach(filesOf start: RunStart, using actors: ActorClient) async throws {
        self.attachments = try await actors.store(start.earlierFiles + start.files)
        if !start.earlierFiles.isEmpty { self.attachments?.earlier = start.earlierFiles.count }
        let parts = start.files.map { file in
            let content = Fingerprint(of: file.bytes ?? [])
            return digest(file.name, file.mediaType, String(content.high), String(content.low))
        }
        self.inputDigest = String(digest(self.fingerprint, parts.joined()).prefix(16))
    }
}
