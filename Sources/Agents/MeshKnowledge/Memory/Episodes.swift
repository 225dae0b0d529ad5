internal import MeshAPI
internal import MeshCore
internal import MeshEngine
package import MeshJournal
internal import MeshPlacement
internal import MeshRunActors
package import MeshRuns
internal import MeshStore

/// What one run of an agent did. This is a stored format, like `JournalEntry`.
public struct Episode: Codable, Sendable {
    package var run: String
    package var session: String?
    package var user: String?
    /// RFC 3339, in UTC.
    package var time: String
    /// `completed` or `failed`.
    package var type: String
    package var input: String
    /// The answer, or the error.
    package var output: String
    package var tools: [String]

    package init(
        run: String, session: String?, user: String?, time: String, type: String, input: String, output: String,
        tools: [String]
    ) {
        self.run = run
        self.session = session
        self.user = user
        self.time = time
        self.type = type
        self.input = input
        self.output = output
        self.tools = tools
    }
}

/// Selects episodes. Unset fields match all.
public struct EpisodeQuery: Sendable {
    public var session: String?
    public var user: String?
    /// Leaves out the episodes of end users.
    package var isAnonymous = false
    public var type: String?
    /// The start of an RFC 3339 time in UTC.
    public var since: String?
    /// Occurs in the input or the output, or names a tool.
    public var text: String?
    /// The `next` of the previous page.
    public var before: Int?
    public var limit: Int

    public init(limit: Int) { self.limit = limit }

    fileprivate func matches(_ episode: Episode) -> Bool {
        guard self.type ?? episode.type == episode.type, episode.time >= self.since ?? "" else { return false }
        guard episode.user == nil || !self.isAnonymous && self.user ?? episode.user == episode.user else {
            return false
        }
        guard let text = self.text?.lowercased() else { return true }
        return (episode.tools + [episode.input, episode.output]).contains { $0.lowercased().mentions(text) }
    }
}

public struct EpisodePage: Codable, Sendable {
    /// The newest first.
    package var episodes: [Episode] = []
    /// A page may be short and still have a next one.
    @Nullable package var next: Int?
}

extension MemoryService {
    private static let scannedMax = 4_096

    public func episodes(of agent: String, _ query: EpisodeQuery) async throws -> EpisodePage {
        var log = try self.episodeLog(of: agent, session: query.session)
        if let user = query.user, query.session == nil {
            log = self.log(of: EndUser(user, owner: self.owner), at: agent)
        }
        let record = try await log.record()
        var page = EpisodePage()
        var seen = Set<String>()
        var end = min(max(0, query.before ?? .max), record.log.count)
        let floor = max(0, end - Self.scannedMax)
        let last = end
        while end > floor, page.episodes.count < query.limit {
            let start = max(floor, end - (end == last ? query.limit : 256))
            var entries: [[UInt8]] = []
            while start + entries.count < end {
                let read = try await log.page(from: start + entries.count, of: record)
                guard !read.isEmpty else { return page }
                entries += read.prefix(end - start - entries.count)
            }
            for entry in entries.reversed() where page.episodes.count < query.limit {
                end -= 1
                guard let episode = try JSON.decode(Episode?.self, from: entry) else { continue }
                if seen.insert(episode.run).inserted, query.matches(episode) { page.episodes.append(episode) }
            }
        }
        page.next = end > 0 ? end : nil
        return page
    }

    /// Deletes the episodes of the agent, or those of one session. Sessions keep their copies of the former.
    public func clearEpisodes(of agent: String, session: String?) async throws {
        var query = EpisodeQuery(limit: Self.scannedMax)
        var users = Set<String>()
        query.session = session
        repeat {
            let page = try await self.episodes(of: agent, query)
            users.formUnion(page.episodes.compactMap(\.user))
            query.before = page.next
        } while query.before != nil
        let copies = users.map { self.log(of: EndUser($0, owner: self.owner), at: agent) }
        if let session {
            for log in try copies + [self.episodeLog(of: agent, session: nil)] {
                try await self.actors.forget("session", session, inLog: log.path)
            }
        } else {
            for log in copies { try await log.send(.empty) }
        }
        try await self.episodeLog(of: agent, session: session).send(.clear)
        try await self.updateCopy(ofSession: session, at: agent)
    }

    /// After a change of the session's episodes that the session itself does not see.
    package func updateCopy(ofSession session: String?, at agent: String) async throws {
        guard let path = try session.map({ try SessionPath.path(ofSession: $0, agent: agent, owner: self.owner) }),
            try await Conversation(at: path, using: self.actors).gate.isCopied == true
        else { return }
        _ = try await self.actors.call(path, GateActor.Command.updateCopy, as: Ignored.self)
    }

    /// The newest first.
    func allEpisodes(of agent: String, session: String) async throws -> [Episode] {
        var query = EpisodeQuery(limit: Self.scannedMax)
        var episodes = [Episode]()
        query.session = session
        repeat {
            let page = try await self.episodes(of: agent, query)
            episodes += page.episodes
            query.before = page.next
        } while query.before != nil
        return episodes
    }

    /// A session and an end user have their own copies of their episodes, so that recalling them scans nothing.
    package func record(_ episode: Episode, of agent: String) async throws {
        if let user = episode.user.map({ EndUser($0, owner: self.owner) }) {
            try await self.log(of: user, at: agent).send(.assign(user: user.key, external: false))
            try await self.log(of: user, at: agent).append(episode)
        }
        for session in Set([nil, episode.session]) {
            try await self.episodeLog(of: agent, session: session).append(episode)
        }
    }

    package func log(of user: EndUser, at agent: String) -> MemoryLog {
        MemoryLog(actors: self.actors, path: SystemPath.episodes(of: agent, user: user))
    }

    package func episodeLog(of agent: String, session: String?) throws -> MemoryLog {
        guard ActorDefinition.isDottedName(agent) else {
            throw MeshError(.notFound, "there is no agent '\(agent.prefix(64))'")
        }
        let path = try session.map {
            SystemPath.episodes(ofSession: try SessionPath.path(ofSession: $0, agent: agent, owner: self.owner))
        }
        return MemoryLog(
            actors: self.actors,
            path: path ?? SystemPath.episodes(of: agent, ownerDigest: self.owner.map { digest($0) }))
    }
}
