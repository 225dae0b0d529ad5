internal import MeshAPI
internal import MeshAgents
internal import MeshRuns
internal import MeshSupport

// What the channel reads about a ticket, in the same form for both forges.
extension ForgeClient {
    /// The results that CI has reported for the head of a branch.
    struct Checks {
        struct Failure {
            var key: String
            var name: String
            var summary: String
            var url: String
        }

        var commit: String
        var failures: [Failure]
        var havePassed: Bool
    }

    func timeline(of number: Int) async throws -> [TicketEvent] {
        try await self.list("/issues/\(number)/timeline").items.compactMap {
            TicketEvent(inTimeline: $0, at: number, label: self.source.forge.label)
        }
    }

    /// The comments and reviews of a pull request, or nil if it was deleted.
    func discussion(ofPull number: Int) async throws -> [TicketEvent]? {
        do {
            var events = try await self.list("/issues/\(number)/comments").items.map {
                TicketEvent(.comment, $0, at: number)
            }
            for json in try await self.list("/pulls/\(number)/reviews").items {
                guard let review = TicketEvent(review: json, at: number) else { continue }
                events.append(review)
                // Gitea adds a reply to the review that it answers, so each remark has an author of its own.
                guard json["comments_count"]?.integer != 0 else { continue }
                events += try await self.list("/pulls/\(number)/reviews/\(review.id)/comments").items.map { json in
                    var remark = TicketEvent(self.kind(ofRemark: json), json, at: number)
                    remark.time = max(remark.time, review.time)
                    return remark
                }
            }
            return events
        } catch let failure as ForgeFailure {
            guard try await self.isMissing(number, after: failure) else { throw failure }
            return nil
        }
    }

    private func kind(ofRemark json: JSONValue) -> TicketEvent.Kind {
        // GitHub's `position` counts the lines of the diff.
        let fields = self.isGitHub ? ["line", "original_line"] : ["position", "original_position"]
        let line = fields.compactMap { json[$0]?.integer }.first { $0 > 0 }
        return .remark(path: json.string(at: "path"), line: line, diff: json["diff_hunk"]?.string ?? "")
    }

    /// The issue whose branch a pull request has. Anybody can give a fork's branch such a name, so that is nil.
    static func ticket(ofPull json: JSONValue) -> Int? {
        // Once the branch is deleted, Gitea has its name only in `label`.
        let field = json["head"]?["ref"]?.string?.hasPrefix("refs/pull/") == true ? "label" : "ref"
        guard let branch = json["head"]?[field]?.string, let origin = json["head"]?["repo"]?["full_name"]?.string,
            origin == json["base"]?["repo"]?["full_name"]?.string,
            let number = branch.split(separator: "-").last.flatMap({ Int($0) })
        else { return nil }
        return branch == TicketSource.branch(of: number) ? number : nil
    }

    func openPull(of ticket: Int) async throws -> Int? {
        let head = "\(self.source.repository.prefix { $0 != "/" }):\(TicketSource.branch(of: ticket))"
        let pulls = try await self.list("/pulls?state=open" + (self.isGitHub ? "&head=\(percentEncoded(head))" : ""))
        return pulls.items.first { Self.ticket(ofPull: $0) == ticket }?["number"]?.integer
    }

    /// Nil if there is no such branch.
    func head(of branch: String) async throws -> String? {
        let commit = try await self.getIfPresent("/branches/\(branch)")?["commit"]
        return (commit?["sha"] ?? commit?["id"])?.string
    }

    /// A fine-grained token cannot read check runs, but it can be allowed to read the runs of workflows.
    private func checkRuns(of commit: String) async throws -> [JSONValue] {
        let lists = [
            ("/commits/\(commit)/check-runs", "check_runs"), ("/actions/runs?head_sha=\(commit)", "workflow_runs"),
        ]
        for (path, key) in lists.dropFirst(self.skipsCheckRuns ? 1 : 0) {
            do {
                let runs = try await self.list(path, key: key).items
                self.lacksChecks = false
                return runs
            } catch let failure as ForgeFailure where failure.cause == .status(403) || failure.isGone {
                if !failure.isGone { self.skipsCheckRuns = true }
            }
        }
        self.lacksChecks = true
        return []
    }

    /// Nil if there is no such branch.
    func checks(of branch: String) async throws -> Checks? {
        guard let commit = try await self.head(of: branch), commit.isIdentifier(bytesMax: 64, punctuation: "") else {
            return nil
        }
        var results = try await self.list("/commits/\(commit)/status", key: "statuses").items
        if self.isGitHub { results += try await self.checkRuns(of: commit) }
        func outcome(_ result: JSONValue) -> String {
            (result["conclusion"] ?? result["state"] ?? result["status"])?.string ?? "pending"
        }
        let failing = ["failure", "error", "timed_out", "startup_failure"]
        let failures = results.filter { failing.contains(outcome($0)) }.map { result in
            let name = (result["context"] ?? result["name"])?.string ?? ""
            let output = ["title", "summary"].compactMap { result["output"]?[$0]?.string }.joined(separator: "\n")
            return Checks.Failure(
                key: String(
                    digest(commit, name, result["id"]?.json ?? "", result["run_attempt"]?.json ?? "").prefix(16)),
                name: name,
                summary: result["description"]?.string ?? output,
                url: (result["target_url"] ?? result["html_url"])?.string ?? "")
        }
        let havePassed = results.allSatisfy { ["success", "neutral", "skipped", "warning"].contains(outcome($0)) }
        return Checks(commit: commit, failures: failures, havePassed: havePassed && !results.isEmpty)
    }
}
