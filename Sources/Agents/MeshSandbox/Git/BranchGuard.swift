internal import MeshSupport
internal import NIOCore
internal import NIOHTTP1

/// Keeps a push to a ticket's branch from dropping a commit that the agent did not make.
///
/// Anybody can write any author into a commit. So a commit is the agent's only if the forge lacked it until the agent
/// pushed it. A push names the commit that it replaces, and the forge rejects it if the branch has another by then. So a
/// colleague's push after this check is safe too.
struct BranchGuard: Sendable {
    private static let timeout = Duration.seconds(60)

    let branch: String
    private let rule: NetworkRule
    private let store: any OwnCommitStore

    init(of ticket: TicketRepository, by rule: NetworkRule) {
        self.branch = ticket.branch
        self.rule = rule
        self.store = ticket.ownCommits
    }

    /// Another rule may allow the push, with another of the spellings that forges accept for a repository.
    func covers(_ push: ProxyRequest) -> Bool {
        let path = push.target.decodedPath.split(separator: "/").dropLast().joined(separator: "/")
        return push.origin == self.rule.origin
            && [path, path + ".git"].contains(self.rule.prefix.joined(separator: "/").lowercased())
    }

    /// Returns once the push may be sent, and its new commits are recorded as the agent's.
    func admit(_ update: PushCommands.Update, pack: ArraySlice<UInt8>, on loop: any EventLoop) async throws(Refusal) {
        let packed = PackedCommits(in: pack, tip: update.commit)
        let dropped: String?
        do {
            let late = Refusal("the check has taken more than \(Self.timeout)", status: .gatewayTimeout)
            dropped = try await withTimeout(Self.timeout, throwing: late) { [graph = packed.graph] in
                try await self.check(update, with: graph, in: RemoteHistory(of: self.rule, on: loop))
            }
        } catch {
            throw Refusal(
                "it was not sent, because the node could not check that it keeps your colleagues' commits: "
                    + "\(ProxySession.refusal(for: error).reason); fetch, and push again", status: .badGateway)
        }
        guard let dropped else { return }
        let limit = packed.isCutShort ? "; if you have merged already, push fewer commits at a time" : ""
        throw Refusal(
            "it would drop the commit \(dropped.prefix(12)), which you did not make; merge with "
                + "'git pull --no-rebase origin \(self.branch)', and push again without force\(limit)")
    }

    /// Returns a colleague's commit that the update would drop, or else records the new commits.
    private func check(_ update: PushCommands.Update, with packed: CommitGraph, in remote: RemoteHistory) async throws
        -> String?
    {
        let added = try await Self.commits(of: packed, below: update.commit, missingIn: remote)
        let (new, kept) = added.walk(from: update.commit)
        let own = try await self.store.load()
        if let previous = update.previous, !kept.contains(previous) {
            // A commit of the default branch is not lost, so the agent may move its work to another base.
            let elsewhere = remote.defaultBranch.flatMap { $0.name == self.branch ? nil : [$0.commit] } ?? []
            let ownGraph = CommitGraph(parents: own.reduce(into: [:]) { $0[$1.id] = $1.parents })
            // Every other commit of a colleague is an ancestor of one of these.
            for commit in ownGraph.walk(from: previous).edge where !kept.contains(commit) {
                guard try await remote.has(commit, inHistoryOf: elsewhere + kept) else { return commit }
            }
        }
        let recorded = Set(own.map(\.id))
        let unrecorded = new.filter { !recorded.contains($0) }.map {
            OwnCommit(id: $0, parents: added.parents[$0] ?? [])
        }
        if !unrecorded.isEmpty { try await self.store.save(Array((unrecorded + own).prefix(OwnCommit.countMax))) }
        return nil
    }

    /// git also sends commits that the server has, if it does not know the tips of the server's branches.
    private static func commits(of packed: CommitGraph, below tip: String, missingIn remote: RemoteHistory) async throws
        -> CommitGraph
    {
        var missing = packed
        var asked = Set<String>()
        while true {
            let next = Array(
                missing.walk(from: tip).inside.filter { !asked.contains($0) }.prefix(RemoteHistory.commitsMax))
            if next.isEmpty { return missing }
            asked.formUnion(next)
            for known in try await remote.known(among: next) where missing.parents[known] != nil {
                // The server has its ancestors too, and need not name them.
                for commit in missing.walk(from: known).inside { missing.parents[commit] = nil }
            }
        }
    }
}
