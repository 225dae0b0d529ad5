internal import AsyncHTTPClient
internal import MeshAPI
internal import MeshAgents
internal import MeshRuns
internal import MeshServices
internal import MeshSupport
internal import NIOHTTP1

/// Finds out why a check of GitHub Actions has failed. Such a check has no description, so only its log says why.
struct FailedJobs {
    enum Reference {
        case job(Int)
        case workflowRun(Int)
    }

    struct Job {
        var name: String
        /// Nil if no step has failed, as when no runner took the job.
        var step: String?
        /// The lines that lead to the failure, or a note that says why they are missing.
        var log: String
    }

    /// The jobs of a matrix often fail in the same way.
    private static let jobsMax = 3
    /// For so many seconds after a job's end, a missing log may still appear.
    private static let uploadTime = 30
    private static let downloadBytesMax = 16 << 20
    private static let tailBytes = 1 << 20

    let client: ForgeClient

    /// Gives the first failures their jobs. Nil while a log is still to be expected.
    func explaining(_ failures: [ForgeClient.Checks.Failure]) async throws -> [ForgeClient.Checks.Failure]? {
        var failures = failures
        var room = Self.jobsMax
        for index in failures.indices {
            guard room > 0, let reference = failures[index].reference else { continue }
            do {
                for json in try await self.jobs(of: reference).prefix(room) {
                    guard let job = try await self.job(json) else { return nil }
                    failures[index].jobs.append(job)
                }
            } catch let failure as ForgeFailure where !failure.isOfToken {
                failures[index].summary += "\n" + Self.note(failure)
            }
            room -= max(1, failures[index].jobs.count)
        }
        return failures
    }

    private func jobs(of reference: Reference) async throws -> [JSONValue] {
        switch reference {
        case .job(let id): return [try await self.client.get("/actions/jobs/\(id)")]
        case .workflowRun(let id):
            return Self.failed(among: try await self.client.list("/actions/runs/\(id)/jobs", key: "jobs").items)
        }
    }

    /// One failure cancels the other jobs of its matrix, so those that were canceled count only if none has failed.
    private static func failed(among parts: [JSONValue]) -> [JSONValue] {
        let failed = parts.filter { $0["conclusion"] == "failure" || $0["conclusion"] == "timed_out" }
        return failed.isEmpty ? parts.filter { $0["conclusion"] == "cancelled" } : failed
    }

    /// Nil while its log is still to be expected.
    private func job(_ json: JSONValue) async throws -> Job? {
        // After a timeout, a step that always runs may fail too.
        let steps = json["steps"]?.array ?? []
        let step = steps.first { $0["conclusion"] == json["conclusion"] } ?? Self.failed(among: steps).first
        var job = Job(name: json.string(at: "name"), step: step?["name"]?.string, log: "")
        do {
            let url = try await self.client.location(of: "/actions/jobs/\(json["id"]?.integer ?? 0)/logs")
            job.log = JobLog.excerpt(of: try await self.tail(at: url), stepEnd: step?["completed_at"]?.forgeTime)
        } catch let failure as ForgeFailure where !failure.isOfToken {
            let end = json["completed_at"]?.forgeTime ?? 0
            if failure.cause == .status(404), self.client.now < end + Self.uploadTime { return nil }
            job.log = Self.note(failure)
        }
        return job
    }

    private static func note(_ failure: ForgeFailure) -> String {
        "[The log could not be read: \(failure.trouble.text).]"
    }

    /// GitHub's storage takes no range that is counted from the end, so the first answer has to give the length.
    private func tail(at url: String) async throws -> String {
        var answer = try await self.download(url, from: nil)
        if answer.body.count == Self.downloadBytesMax {
            if let length = answer.length, length >= answer.body.count {
                answer = try await self.download(url, from: length - Self.tailBytes)
            }
            guard answer.status == 206 else { throw ForgeFailure(.tooLarge, "it is too long", fix: "") }
        }
        return String(decoding: answer.body.suffix(Self.tailBytes), as: UTF8.self)
    }

    /// The URL is signed and has another host, so the request has no token, and no error repeats the URL.
    private func download(_ url: String, from offset: Int?) async throws -> AddressGuard.Answer {
        var request = HTTPClientRequest(url: url)
        if let offset { request.headers.add(name: "Range", value: "bytes=\(offset)-") }
        let allowsPrivate = self.client.source.forge.allowsPrivate
        let answer: AddressGuard.Answer
        do {
            let addresses = try allowsPrivate ? AddressGuard(allowingHostOf: url) : AddressGuard()
            answer = try await withTimeout(ForgeClient.timeout) { [request] in
                try await addresses.send(request, bodyBytesMax: Self.downloadBytesMax)
            }
        } catch {
            try Task.checkCancellation()
            let isRefused = (error as? AgentError)?.has(.addressRefused) == true
            throw ForgeFailure(.noAnswer, "its host \(isRefused ? "is not public" : "cannot be reached")", fix: "")
        }
        guard (200..<300).contains(answer.status) else {
            // No other status of that host says anything about the token.
            let cause: ForgeFailure.Cause = answer.status == 404 ? .status(404) : .noAnswer
            throw ForgeFailure(cause, "its host answered with HTTP \(answer.status)", fix: "")
        }
        return answer
    }
}
