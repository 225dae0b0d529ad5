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
            /// Nil unless it is a check of GitHub Actions.
            var reference: FailedJobs.Reference?
            var jobs: [FailedJobs.Job] = []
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
            let reviews = try await self.list("/pulls/\(number)/reviews").items
            // GitHub's list for one review lacks the lines of its remarks.
            let all = self.isGitHub && !reviews.isEmpty ? try await self.list("/pulls/\(number)/comments").items : []
            let remarks = Dictionary(grouping: all) { $0["pull_request_review_id"]?.integer ?? 0 }
            for json in reviews {
                guard let review = TicketEvent(review: json, at: number) else { continue }
                var own = remarks[review.id] ?? []
                if !self.isGitHub, json["comments_count"]?.integer != 0 {
                    own = try await self.list("/pulls/\(number)/reviews/\(review.id)/comments").items
                }
                events += [review] + own.map { self.remark($0, in: review) }
            }
            return events
        } catch let failure as ForgeFailure {
            guard try await self.isMissing(number, after: failure) else { throw failure }
            return nil
        }
    }

    /// Gitea adds a reply to the review that it answers, so each remark has an author of its own.
    private func remark(_ json: JSONValue, in review: TicketEvent) -> TicketEvent {
        let kind = TicketEvent.Kind.remark(
            path: json.string(at: "path"), lines: self.lines(ofRemark: json), diff: json["diff_hunk"]?.string ?? "")
        var remark = TicketEvent(kind, json, at: review.place)
        remark.time = max(remark.time, review.time)
        // Copilot's remarks have another login than its review.
        let isOfBot = review.author.hasSuffix("[bot]") && json["user"]?["type"] != "User"
        if self.isGitHub, isOfBot, !self.source.forge.admits(remark.author) { remark.author = review.author }
        return remark
    }

    private func lines(ofRemark json: JSONValue) -> ClosedRange<Int>? {
        guard json["subject_type"] != "file" else { return nil }
        // GitHub's `position` counts the lines of the diff. Once the lines have changed, only the original ones remain.
        let name = self.isGitHub ? "line" : "position"
        for prefix in ["", "original_"] {
            guard let last = json[prefix + name]?.integer, last > 0 else { continue }
            return max(1, min(json[prefix + "start_line"]?.integer ?? last, last))...last
        }
        return nil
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

    /// Leaves out the runs that were canceled for a later attempt, or because another job of their workflow has failed.
    private static func withoutReplaced(_ runs: [JSONValue]) -> [JSONValue] {
        func replaces(_ other: JSONValue, _ run: JSONValue) -> Bool {
            if other["name"] == run["name"], other["id"]?.integer ?? 0 > run["id"]?.integer ?? 0 { return true }
            guard let suite = run["check_suite"]?["id"]?.integer, let otherSuite = other["check_suite"]?["id"]?.integer
            else { return false }
            if otherSuite == suite { return other["conclusion"] == "failure" }
            // A later attempt creates a job only when those that it needs have ended.
            return otherSuite > suite && other["app"]?["slug"] == run["app"]?["slug"] && other["status"] != "completed"
        }
        return runs.filter { run in run["conclusion"] != "cancelled" || !runs.contains { replaces($0, run) } }
    }

    private static func reference(of result: JSONValue) -> FailedJobs.Reference? {
        guard let id = result["id"]?.integer else { return nil }
        if result["run_attempt"] != nil { return .workflowRun(id) }
        // A job has the id of its check run.
        return result["app"]?["slug"] == "github-actions" ? .job(id) : nil
    }

    /// The base with which an open pull request conflicts at this commit. GitHub starts no workflow for it then.
    func conflictingBase(ofPull number: Int, at commit: String) async throws -> String? {
        // On Gitea, no draft is `mergeable`. On GitHub, the field is null until the merge has been tried.
        guard self.isGitHub, let pull = try await self.getIfPresent("/pulls/\(number)"), pull["state"] == "open",
            pull["mergeable"] == false, pull["head"]?["sha"]?.string ?? commit == commit
        else { return nil }
        return pull["base"]?["ref"]?.string
    }

    /// Nil if there is no such branch.
    func checks(of branch: String) async throws -> Checks? {
        guard let commit = try await self.head(of: branch), commit.isIdentifier(bytesMax: 64, punctuation: "") else {
            return nil
        }
        var results = try await self.list("/commits/\(commit)/status", key: "statuses").items
        if self.isGitHub { results += Self.withoutReplaced(try await self.checkRuns(of: commit)) }
        func outcome(_ result: JSONValue) -> String {
            (result["conclusion"] ?? result["state"] ?? result["status"])?.string ?? "pending"
        }
        let failing = ["failure", "error", "timed_out", "startup_failure", "cancelled"]
        let failures = results.filter { failing.contains(outcome($0)) }.map { result in
            let name = (result["context"] ?? result["name"])?.string ?? ""
            var output = ["title", "summary"].compactMap { result["output"]?[$0]?.string }
            if outcome(result) == "cancelled" { output.insert("It was canceled, perhaps at its time limit.", at: 0) }
            return Checks.Failure(
                key: String(
                    digest(commit, name, result["id"]?.json ?? "", result["run_attempt"]?.json ?? "").prefix(16)),
                name: name,
                summary: result["description"]?.string ?? output.joined(separator: "\n"),
                url: (result["target_url"] ?? result["html_url"])?.string ?? "",
                reference: Self.reference(of: result))
        }
        let havePassed = results.allSatisfy { ["success", "neutral", "skipped", "warning"].contains(outcome($0)) }
        return Checks(commit: commit, failures: failures, havePassed: havePassed && !results.isEmpty)
    }
}
