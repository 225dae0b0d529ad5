internal import MeshAPI
internal import MeshCore

/// What one run of an agent did. This is a stored format, like `JournalEntry`.
public struct Episode: Codable, Sendable {
    var run: String
    var session: String?
    /// RFC 3339, in UTC.
    var time: String
    /// `completed` or `failed`.
    var type: String
    var input: String
    /// The answer, or the error.
    var output: String
    var tools: [String]
}

/// Selects episodes. Unset fields match all.
public struct EpisodeQuery: Sendable {
    public var session: String?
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
        guard let text = self.text?.lowercased() else { return true }
        return (episode.tools + [episode.input, episode.output]).contains { $0.lowercased().contains(text) }
    }
}

public struct EpisodePage: Codable, Sendable {
    /// The newest first.
    var episodes: [Episode] = []
    /// A page may be short and still have a next one.
    @Nullable var next: Int?
}

extension MemoryService {
    private static let scannedMax = 4_096

    public func episodes(of agent: String, _ query: EpisodeQuery) async throws -> EpisodePage {
        let log = try self.episodeLog(of: agent, session: query.session)
        let record = try await log.record()
        var (page, seen) = (EpisodePage(), Set<String>())
        var end = min(max(0, query.before ?? .max), record.log.count)
        let floor = max(0, end - Self.scannedMax)
        while end > floor, page.episodes.count < query.limit {
            let start = max(floor, end - (seen.isEmpty ? query.limit : 256))
            var entries: [[UInt8]] = []
            while start + entries.count < end {
                let read = try await log.page(from: start + entries.count, of: record)
                guard !read.isEmpty else { return page }
                entries += read.prefix(end - start - entries.count)
            }
            for entry in entries.reversed() where page.episodes.count < query.limit {
                let episode = try JSON.decode(Episode.self, from: entry)
                if seen.insert(episode.run).inserted, query.matches(episode) { page.episodes.append(episode) }
                end -= 1
            }
        }
        page.next = end > 0 ? end : nil
        return page
    }

    /// Deletes the agent's log, or a session's.
    public func clearEpisodes(of agent: String, session: String?) async throws {
        try await self.episodeLog(of: agent, session: session).send(.clear)
    }

    /// A session has its own copy of its episodes, so that recalling them scans nothing.
    func record(_ episode: Episode, of agent: String) async throws {
        for session in Set([nil, episode.session]) {
            try await self.episodeLog(of: agent, session: session).append(episode)
        }
    }

    private func episodeLog(of agent: String, session: String?) throws -> MemoryLog {
        guard AgentSpec.isName(agent) else { throw MeshError(.notFound, "there is no agent '\(agent.prefix(64))'") }
        let path = try session.map {
            SystemPath.episodes(ofSession: try AgentService.path(ofSession: $0, agent: agent, owner: self.owner))
        }
        let owned = self.owner.map { SystemPath.memory("episodes", agent, digest($0)) }
        return MemoryLog(actors: self.actors, path: path ?? owned ?? SystemPath.memory("episodes", agent))
    }
}
