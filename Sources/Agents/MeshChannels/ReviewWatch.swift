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
        /// Why the last look has failed.
        var trouble: ChannelTrouble?
    }

    /// By their numbers. Nil until the open ones have been listed.
    private var pulls: [Int: Pull]?
    /// The poller's first cursor. An earlier poller has found the reviews before it.
    private var start: Int?
    /// The pull requests whose reviews are being read.
    private var pending: Set<Int> = []

    var numbers: [Int] { (self.pulls ?? [:]).keys.sorted() }
    var trouble: ChannelTrouble? { self.numbers.compactMap { self.pulls?[$0]?.trouble }.first }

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

    /// Returns the pull request if it has a new review, as a poll would have listed it.
    func look(at number: Int, using client: ForgeClient) async -> Issue? {
        guard self.pending.insert(number).inserted else { return nil }
        defer { self.pending.remove(number) }
        do {
            let listed = try await client.list("/pulls/\(number)/reviews").items
            guard var pull = self.pulls?[number] else { return nil }
            let reviews = listed.compactMap { TicketEvent(review: $0, at: number) }
            self.pulls?[number] = Pull(issue: pull.issue, reviews: Set(reviews.map(\.key)))
            let latest = reviews.filter { !pull.reviews.contains($0.key) }.map(\.time).max()
            guard let latest, latest >= self.start ?? 0 else { return nil }
            pull.issue.updated = max(pull.issue.updated, latest)
            return pull.issue
        } catch {
            guard let failure = error as? ForgeFailure else { return nil }
            // A token that has lost its access gets 404 too.
            if (try? await client.isMissing(number, after: failure)) == true { self.pulls?[number] = nil }
            self.pulls?[number]?.trouble = failure.isOfToken ? nil : failure.trouble
            return nil
        }
    }
}
