internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshStore

/// Removes the records of a ticket whose session has expired or was deleted.
///
/// They go only once the stored cursor has passed the ticket's last event. A later record of the ticket begins at a
/// later cursor, so it knows those events as old, and none of them starts a run again.
struct TicketExpiry {
    typealias Listing = @Sendable (ActorQuery) async throws -> ActorsView

    enum Outcome { case kept, expired, mustBeRead }

    /// The actor of a removed record is listed until it has been idle for a minute, and a read would prolong that.
    static let emptyActorLifetime = Duration.seconds(120)
    private static let pageSize = 1_000
    private static let pausePerRecord = Duration.milliseconds(500)

    private let ticket: Ticket

    init(_ ticket: Ticket) { self.ticket = ticket }

    /// The pause between two sweeps of a repository.
    static func pause(of source: TicketSource, records: Int) -> Duration {
        min(max(source.forge.poll * 4, Self.pausePerRecord * records), .seconds(3_600))
    }

    /// The tickets that have a record. Those of a partition without a leader are missing.
    static func numbers(of source: TicketSource, listing list: Listing) async throws -> [Int] {
        var query = ActorQuery(prefix: SystemPath.tool("ticket", source.key).description + "/")
        query.limit = Self.pageSize
        var numbers: [Int] = []
        while true {
            let page = try await list(query)
            numbers += page.actors.compactMap { Int($0.path.dropFirst(query.prefix.count)) }
            guard let next = page.next else { return numbers }
            query.after = next
        }
    }

    func expire(before cursor: Int) async throws -> Outcome {
        let ticket = self.ticket
        let record = ticket.record
        guard ticket.isStored, !record.hasWork else { return .kept }
        let isOnlyText = record.latest == nil && record.grant == nil && record.participants.isEmpty
        if isOnlyText, record.texts.seen != nil { return .kept }
        guard record.latest ?? .min < cursor,
            try await !ticket.service.hasSession(ticket.session, of: ticket.source.agent)
        else { return .kept }
        // A stored record may lack the time of its last event.
        guard record.latest != nil || isOnlyText else { return .mustBeRead }
        try await ticket.source.unbindSession(of: ticket.number, using: ticket.service.actors)
        if let seen = record.texts.seen {
            // While an outsider's issue is open, only these digests show that its text has changed.
            ticket.record = TicketRecord(texts: .init(seen: seen, accepted: record.texts.accepted), since: cursor)
            try await ticket.save()
        } else {
            try await ticket.remove()
        }
        ticket.service.logger.info(
            "a ticket's records have expired",
            metadata: ["ticket": "\(ticket.name)", "agent": "\(ticket.source.agent)"])
        return .expired
    }
}
