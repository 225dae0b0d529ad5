internal import AsyncHTTPClient
internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import MeshRuns
internal import MeshServices
internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// Uploads the files that a run has produced to its Slack thread, and names those that it does not upload.
///
/// It neither uploads nor names what git ignores, such as build products.
struct SlackFiles {
    /// A stored format, in the state of the webhook's actor.
    struct Progress: Codable {
        var failures = 0
        /// The positions in the run's `files` of those that the thread has got. Nil while the upload is to be tried.
        var shared: [Int]?
        var isDone = false

        private enum CodingKeys: String, CodingKey { case failures, shared, isDone }
    }

    /// Slack shares at most so many in one message.
    private static let countMax = 10
    private static let triesMax = 3
    private static let namesMax = 20
    private static let nameLengthMax = 100
    private static let uploadTimeout = Duration.seconds(120)

    private let run: RunHistory
    private let files: [(offset: Int, element: RunFile)]
    private let service: AgentService

    /// Nil unless the run has completed, and its steps have returned files.
    init?(of run: RunHistory, _ service: AgentService) {
        self.run = run
        self.files = (run.view.files ?? []).enumerated().filter { $0.element.step != nil }
        self.service = service
        guard run.status == .completed, !self.files.isEmpty else { return nil }
    }

    func deliver(with poster: SlackPoster, _ progress: inout Progress) async throws {
        guard !progress.isDone else { return }
        let ignored = try await self.service.ignoredFiles(of: self.run)
        let files = self.files.filter { !ignored.contains($0.element.name) }
        if progress.shared == nil {
            do { progress.shared = try await self.share(files, with: poster) } catch let failure as SlackAPI.Failure {
                progress.failures += 1
                guard failure.isRefusal || progress.failures >= Self.triesMax else { throw failure }
                self.service.logger.warning(
                    "a run's files were not uploaded", metadata: ["run": "\(self.run.id)", "reason": "\(failure)"])
                progress.shared = []
            }
        }
        let shared = progress.shared ?? []
        let names = files.filter { !shared.contains($0.offset) }.map(\.element.name)
        if !names.isEmpty { try await poster.post(self.notice(naming: names), as: "files", of: self.run) }
        progress.isDone = true
    }

    private func notice(naming names: [String]) -> SlackMessage {
        var lines = names.prefix(Self.namesMax).map { $0.clipped(to: Self.nameLengthMax) }
        if names.count > Self.namesMax { lines.append("and \(names.count - Self.namesMax) more") }
        let heading = "These files of the run \(self.run.id.prefix(12)) are not attached here:"
        return .notice(([heading] + lines).joined(separator: "\n"))
    }

    /// Returns the positions of those that it has shared. They are the last ones, since a run's results come last.
    private func share(_ files: [(offset: Int, element: RunFile)], with poster: SlackPoster) async throws -> [Int] {
        let fitting = files.filter { (1...RunFile.bytesMax).contains($0.element.size) }
        var uploaded: [(position: Int, entry: JSONValue)] = []
        for (position, file) in fitting.suffix(Self.countMax) {
            guard try await !self.isGuarded(file), let bytes = try await self.bytes(at: position) else { continue }
            let id = try await Self.upload(bytes, named: file.name, with: poster)
            uploaded.append((position, ["id": .string(id), "title": .string(file.name)]))
        }
        guard !uploaded.isEmpty else { return [] }
        var arguments = ["files": JSONValue.array(uploaded.map(\.entry)).json, "channel_id": poster.thread.channel]
        arguments["thread_ts"] = poster.thread.root.isEmpty ? nil : poster.thread.root
        _ = try await poster.api.call(
            .POST, "files.completeUploadExternal", arguments, within: SlackPoster.timeout, using: poster.http)
        return uploaded.map(\.position)
    }

    /// Whether a run that the file has come through has output rules, or is no longer kept. Such rules keep something
    /// from the answer's readers, and no rule checks a file.
    private func isGuarded(_ file: RunFile) async throws -> Bool {
        var run = self.run
        var step = file.step
        while run.record.tags?.isGuarded != true {
            guard let id = step.flatMap({ run.steps[$0]?.start.child }) else { return false }
            let latest = try await self.service.latest(of: id)
            guard let child = try await self.service.find(latest) else { break }
            run = child
            step = child.files.last { $0.file.name == file.name }?.step
        }
        return true
    }

    /// Nil if the mesh has only the file's name.
    private func bytes(at position: Int) async throws -> [UInt8]? {
        do { return try await self.service.files.file(at: position, ofRun: self.run.id) } catch let error as MeshError
            where error.code == .notFound
        {
            return nil
        }
    }

    /// Returns the file's id. Nobody sees the file until the upload is completed.
    private static func upload(_ bytes: [UInt8], named path: String, with poster: SlackPoster) async throws -> String {
        let method = "files.getUploadURLExternal"
        let arguments = ["filename": String(path.split(separator: "/").last ?? "file"), "length": String(bytes.count)]
        let place = try await poster.api.call(.POST, method, arguments, within: SlackPoster.timeout, using: poster.http)
        var request = HTTPClientRequest(url: try poster.api.checked(place.string(at: "upload_url"), from: method))
        request.method = .POST
        request.headers.add(name: "Content-Type", value: "application/octet-stream")
        request.body = .bytes(ByteBuffer(bytes: bytes))
        let cause: String
        do {
            let status = try await withTimeout(Self.uploadTimeout) { [request] in
                try await poster.http.execute(request, deadline: .distantFuture).status.code
            }
            if status == 200 { return place.string(at: "file_id") }
            cause = "HTTP \(status)"
        } catch {
            try Task.checkCancellation()
            cause = error is TimedOut ? "it did not answer" : NetworkFailure(error, hiding: nil).message
        }
        throw SlackAPI.Failure(method: "upload of a file", cause: cause)
    }
}
