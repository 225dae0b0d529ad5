internal import MeshAPI
internal import MeshAgents

/// Reads the reviews of the tickets' open pull requests now and then.
///
/// GitHub does not promise that a review moves the `updated_at` of its pull request, so a poll may not list it.
final class ReviewWatch {
    private struct Pull {
        var issue: Issue
        /// The keys of its reviews at the last look.
        var reviews: Set<String> = []
    }

    /// Why the last look has missed a pull request.
    private(set) var trouble: ChannelTrouble?
    /// By their numbers. Nil until the open ones have been listed.
    private var pulls: [Int: Pull]?
    /// The poller's first cursor. An earlier poller has found the reviews before it.
    private var start: Int?

    /// It is shorter than the overlap of polls, so a review is found before the cursor passes it.
    static func period(of source: TicketSource) -> Duration { min(source.forge.poll * 4, .seconds(30)) }

    /// Lists the open pull requests once. After that, the polls show which are opened or closed.
    func begin(at cursor: Int, using client: ForgeClient) async throws {
        guard client.isGitHub, self.pulls == nil else { return }
        self.start = self.start ?? cursor
        let open = try await client.list("/pulls?state=open").items
        self.pulls = [:]
        for json in open where ForgeClient.ticket(ofPull: json) != nil {
            var pull = Issue(json)
            pull.isPull = true
            self.note(pull)
        }
    }

    /// Takes a change that concerns a ticket.
    func note(_ issue: Issue) {
        guard issue.isPull else { return }
        let reviews = self.pulls?[issue.number]?.reviews ?? []
        self.pulls?[issue.number] = issue.isOpen ? Pull(issue: issue, reviews: reviews) : nil
    }

    /// Calls `found` for each pull request with a new review, as a poll would have listed it.
    func look(using client: ForgeClient, found: (Issue) -> Void) async {
        var trouble: ChannelTrouble?
        for number in (self.pulls ?? [:]).keys {
            do {
                let listed = try await client.list("/pulls/\(number)/reviews").items
                guard var pull = self.pulls?[number] else { continue }
                let reviews = listed.compactMap { TicketEvent(review: $0, at: number) }
                self.pulls?[number]?.reviews = Set(reviews.map(\.key))
                let latest = reviews.filter { !pull.reviews.contains($0.key) }.map(\.time).max()
                guard let latest, latest >= self.start ?? 0 else { continue }
                pull.issue.updated = max(pull.issue.updated, latest)
                found(pull.issue)
            } catch {
                guard let failure = error as? ForgeFailure else { return }
                // A token that has lost its access gets 404 too.
                if (try? await client.isMissing(number, after: failure)) == true {
                    self.pulls?[number] = nil
                } else if !failure.isOfToken {
                    trouble = failure.trouble
                }
            }
        }
        self.trouble = trouble
    }
}
