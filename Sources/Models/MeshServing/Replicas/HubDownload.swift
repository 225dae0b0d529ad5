internal import AsyncHTTPClient
internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshModels
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import SystemPackage

/// Downloads one file from Hugging Face. It appears at `path` only when it is complete and verified.
struct HubDownload {
    private static let redirectsMax = 5
    /// Broken transfers in a row that got no further.
    private static let stallsMax = 3
    private static let bytesBetweenRoomChecks = 8 << 20

    let file: ModelSource.HubFile
    let path: String
    let endpoint: String
    let token: String?
    let http: OutboundClient
    let host: any ServingHost

    private var partial: String { self.path + ".part" }
    private var partialSize: Int {
        (try? FileManager.default.attributesOfItem(atPath: self.partial)[.size] as? UInt).map { Int($0) } ?? 0
    }

    func run(sha256: String?, progress: (String) -> Void) async throws {
        progress("downloading")
        try ModelFiles.makeParent(of: self.path)
        let head = try await self.request(.HEAD, from: 0)
        let expected = sha256 ?? head.sha256
        let size = head.response.headers.first(name: "content-length").flatMap { Int($0) }
        // Without a checksum nothing would show that the two parts come from different versions.
        if expected == nil || self.partialSize > size ?? 0 { try? FileManager.default.removeItem(atPath: self.partial) }
        if let size, let diskRoom = self.host.diskRoom, size - self.partialSize > diskRoom {
            throw self.failure(
                "the disk is too full: \(Human.bytes(size - self.partialSize)) needed, and the data directory has room "
                    + "for \(Human.bytes(diskRoom))")
        }
        var furthest = self.partialSize
        var stalls = 0
        while size == nil || self.partialSize != size {
            do {
                try await self.transfer(size: size, progress: progress)
                break
            } catch let error as Errno {
                // The node's database needs the room more.
                if error == Errno.noSpace { try? FileManager.default.removeItem(atPath: self.partial) }
                throw self.failure("cannot write \(self.partial): \(error)")
            } catch  where !(error is ReplicaFailure) && !Task.isCancelled {
                stalls = self.partialSize > furthest ? 0 : stalls + 1
                furthest = max(furthest, self.partialSize)
                guard stalls < Self.stallsMax else { throw self.failure(NetworkFailure(error, hiding: nil).message) }
            }
        }
        progress("verifying")
        let actual = try await ModelFiles.sha256(of: self.partial)
        guard actual == expected ?? actual, self.partialSize == size ?? self.partialSize else {
            try? FileManager.default.removeItem(atPath: self.partial)
            throw self.failure("the file is corrupt: its SHA-256 is \(actual)" + (expected.map { ", not \($0)" } ?? ""))
        }
        try ModelFiles.write(Array(actual.utf8), to: self.path + ".sha256")
        try? FileManager.default.removeItem(atPath: self.path)
        try FileManager.default.moveItem(atPath: self.partial, toPath: self.path)
    }

    /// Appends the rest of the file to the part that is there.
    private func transfer(size: Int?, progress: (String) -> Void) async throws {
        let response = try await self.request(.GET, from: self.partialSize).response
        let output = try FileDescriptor.open(
            FilePath(self.partial), .writeOnly,
            options: [.create, .closeOnExec, response.status.code == 206 ? .append : .truncate],
            permissions: .ownerReadWrite)
        defer { try? output.close() }
        var written = self.partialSize
        var checked = 0
        for try await buffer in response.body {
            written += try await NIOThreadPool.singleton.runIfActive { try output.writeAll(buffer.readableBytesView) }
            guard written <= size ?? .max else { throw self.failure("the server sent more than it announced") }
            // Other downloads and the database take from the room that there was at the start.
            if written - checked >= Self.bytesBetweenRoomChecks {
                checked = written
                if self.host.diskRoom == 0 { throw Errno.noSpace }
            }
            progress("downloading " + Human.bytes(written, of: size))
        }
        try await NIOThreadPool.singleton.runIfActive { _ = fsync(output.rawValue) }
    }

    /// Follows redirects. The hub names a large file's checksum in its own response, before it redirects to a CDN.
    private func request(_ method: HTTPMethod, from offset: Int) async throws -> (
        response: HTTPClientResponse, sha256: String?
    ) {
        let base = self.endpoint.hasSuffix("/") ? self.endpoint : self.endpoint + "/"
        var url = "\(base)\(self.file.repository)/resolve/\(self.file.revision)/\(self.file.path)"
        var sha256: String?
        for _ in 0...Self.redirectsMax {
            var request = HTTPClientRequest(url: url)
            request.method = method
            request.headers = ["User-Agent": "meshnode", "Accept-Encoding": "identity"]
            if offset > 0 { request.headers.add(name: "Range", value: "bytes=\(offset)-") }
            if let token, url.hasPrefix(base) { request.headers.add(name: "Authorization", value: "Bearer \(token)") }
            let response: HTTPClientResponse
            do { response = try await self.http.execute(request, timeout: .seconds(60)) } catch {
                throw self.failure(NetworkFailure(error, hiding: nil).message)
            }
            let tag = response.headers.first(name: "x-linked-etag") ?? response.headers.first(name: "etag") ?? ""
            if case let tag = String(tag.split(separator: "\"").last ?? ""), isSHA256(tag) { sha256 = sha256 ?? tag }
            switch response.status.code {
            case 200, 206: return (response, sha256)
            case 300..<400:
                let location = response.headers.first(name: "location") ?? ""
                url = URL(string: location, relativeTo: URL(string: url))?.absoluteString ?? location
            case 401, 403:
                throw self.failure(
                    "access was denied (\(response.status.code)); check the name, or set HF_TOKEN on the node")
            case 404: throw self.failure("there is no such file (404); check the repository, revision and file name")
            case let code: throw self.failure("the server answered \(code)")
            }
        }
        throw self.failure("there are too many redirects")
    }

    private func failure(_ cause: String) -> ReplicaFailure {
        ReplicaFailure("the download of hf://\(self.file.repository)/\(self.file.path) failed: \(cause)")
    }
}
