internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// What a sandbox may reach. Its rules only allow, so one never takes away what another gives.
package struct SandboxNetwork: Sendable {
    private enum Entry: Decodable {
        case ticket
        case rule(NetworkRule)

        init(from decoder: any Decoder) throws {
            let fields = try FieldReader(decoder)
            guard let isSet = try fields.optional("ticket", as: Bool.self) else {
                self = .rule(try NetworkRule(fields))
                return
            }
            guard isSet else { throw fields.error("ticket", "must be true", hint: "remove the field or the rule") }
            if let other = ["url", "write", "push", "headers", "private"].first(where: { fields.states($0) }) {
                throw fields.error(
                    other, "cannot be combined with ticket",
                    hint: "the channel gives the repository, the branch and the token; use a second rule for more")
            }
            self = .ticket
        }
    }

    static let missingTicket = "the rule {ticket: true} allows nothing, because this run's session has no ticket"
    private static let rulesMax = 64

    private(set) var rules: [NetworkRule] = []
    /// Whether it has the rule `{ticket: true}`.
    package private(set) var takesTicket = false
    private var ticket: TicketRepository?
    /// Nil without a ticket.
    private(set) var branchGuard: BranchGuard?

    /// Nil without rules.
    init?(in fields: FieldReader) throws {
        guard let entries = try fields.optional("network", as: [Entry].self), !entries.isEmpty else { return nil }
        guard entries.count <= Self.rulesMax else {
            throw fields.error("network", "has more than \(Self.rulesMax) rules", hint: "use shorter prefixes")
        }
        for entry in entries {
            switch entry {
            case .ticket: self.takesTicket = true
            case .rule(let rule): self.rules.append(rule)
            }
        }
    }

    /// Whether a rule with this URL reaches addresses that are not public even in a team's definition.
    package static func isPrivate(url: String) -> Bool { (try? NetworkRule.parse(url))?.origin.isPrivate == true }

    /// Gives the rules the run's session and its ticket. Until then, those that depend on either allow nothing.
    package func bound(to session: String?, ticket: TicketRepository?) throws -> SandboxNetwork {
        var network = self
        for index in network.rules.indices { network.rules[index].push.bind(to: session) }
        guard self.takesTicket, let ticket else { return network }
        network.ticket = ticket
        let rule = try NetworkRule(ticket)
        // It comes first, so that its token is sent if another rule has the same URL.
        network.rules.insert(rule, at: 0)
        network.branchGuard = BranchGuard(of: ticket, by: rule)
        return network
    }

    var lacksTicket: Bool { self.takesTicket && self.ticket == nil }

    var variables: [String: String] {
        self.ticket.map { ["TICKET_REPOSITORY": $0.url, "TICKET_BRANCH": $0.branch] } ?? [:]
    }

    /// For the model.
    package var summary: String {
        let ticket =
            "the git repository of your ticket, if you work on one, whose URL is in $TICKET_REPOSITORY (read, git push "
            + "to the branch $TICKET_BRANCH; credentials are added for you)"
        let places = (self.takesTicket ? [ticket] : []) + self.rules.filter { $0.token == nil }.map(\.summary)
        return "Programs can reach only these URLs and the paths below them: " + places.joined(separator: "; ") + "."
    }

    /// Of the rules that allow the request, the first with the longest prefix.
    func rule(for request: ProxyRequest, branches: [String] = []) throws(Refusal) -> NetworkRule {
        let covering = self.rules.filter { $0.covers(request) }.sorted { $0.prefix.count > $1.prefix.count }
        let allowing = covering.first { rule in
            switch request.kind {
            case .read, .fetch: true
            case .lfsDownload: rule.allowsWrites || request.reachesLFSServer(under: rule.prefix)
            case .write, .lfsTransfer: rule.allowsWrites
            case .pushDiscovery, .push: !rule.push.isEmpty && branches.allSatisfy(rule.push.allows)
            case .lfsUpload, .lfsLocks:
                rule.allowsWrites || !rule.push.isEmpty && request.reachesLFSServer(under: rule.prefix)
            }
        }
        guard let allowing else { throw self.refusal(of: request, branches: branches, covering: covering) }
        return allowing
    }

    /// Names the rule that would allow the request.
    private func refusal(of request: ProxyRequest, branches: [String], covering: [NetworkRule]) -> Refusal {
        let neighbors = self.rules.filter { $0.origin == request.origin }
        var lack = "no rule allows it"
        var fields = "url: \"\(request.suggestedURL(beside: neighbors.map(\.prefix)))\""
        switch request.kind {
        case .lfsDownload where !request.isBelowInfoLFS, .lfsLocks where !request.isBelowInfoLFS:
            fields += ", write: true"
        case .read, .fetch, .lfsDownload: break
        case .write, .lfsTransfer: fields += ", write: true"
        case .pushDiscovery, .push, .lfsUpload, .lfsLocks:
            lack = Self.limit(ofPushesBy: covering)
            let wanted = branches.count > 1 ? JSONValue(encoding: branches) : .string(branches.first ?? "BRANCH")
            fields += ", push: \(wanted.json)"
        }
        if request.isBelowInfoLFS, !covering.isEmpty,
            !covering.contains(where: { request.reachesLFSServer(under: $0.prefix) })
        {
            lack = "no rule names this repository, and git has not contacted it in this call, as 'git fetch' would"
        }
        let similar = neighbors.first { $0.url == request.resource + ".git" || $0.url + ".git" == request.resource }
        if let similar { lack += ", but there is a rule for \(similar.url)" }
        if self.lacksTicket { lack += "; " + Self.missingTicket }
        // A request gets the headers of only one rule, so the new one needs the server's credentials too.
        let headers = (covering + [similar].compactMap(\.self) + neighbors).lazy.compactMap(\.suggestedHeaders).first
        if let headers { fields += ", headers: {\(headers)}" }
        let advice = headers == nil && request.isOfLFS ? ", with headers if the server needs credentials" : ""
        return Refusal("\(lack); the tool's network would need the rule {\(fields)}\(advice)")
    }

    private static func limit(ofPushesBy rules: [NetworkRule]) -> String {
        let patterns = rules.flatMap(\.push.patterns).joined(separator: " or ")
        guard patterns.isEmpty else { return "a push may update only \(patterns)" }
        guard let template = rules.flatMap(\.push.templates).first else { return "no rule allows a push" }
        return "a push may update only \(template.source), and this run has no session whose name fits into a branch's"
    }
}
