internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// What a sandbox may reach. Its rules only allow, so one never takes away what another gives.
package struct SandboxNetwork: Sendable {
    private static let rulesMax = 64

    let rules: [NetworkRule]

    /// Nil without rules.
    init?(in fields: FieldReader) throws {
        guard let rules = try fields.optional("network", as: [NetworkRule].self), !rules.isEmpty else { return nil }
        guard rules.count <= Self.rulesMax else {
            throw fields.error("network", "has more than \(Self.rulesMax) rules", hint: "use shorter prefixes")
        }
        self.rules = rules
    }

    /// Whether a rule with this URL reaches addresses that are not public even in a team's definition.
    package static func isPrivate(url: String) -> Bool { (try? NetworkRule.parse(url))?.origin.isPrivate == true }

    /// For the model.
    package var summary: String {
        "Programs can reach only these URLs and the paths below them: "
            + self.rules.map(\.summary).joined(separator: "; ") + "."
    }

    /// Of the rules that allow the request, the first with the longest prefix.
    func rule(for request: ProxyRequest, branches: [String] = []) throws(Refusal) -> NetworkRule {
        let covering = self.rules.filter { $0.origin == request.origin && request.target.starts(with: $0.prefix) }
            .sorted { $0.prefix.count > $1.prefix.count }
        let allowing = covering.first { rule in
            switch request.kind {
            case .read, .fetch: true
            case .write: rule.allowsWrites
            case .pushDiscovery, .push: !rule.push.isEmpty && branches.allSatisfy(rule.allowsPush)
            }
        }
        if let allowing { return allowing }
        var lack = "no rule allows it"
        var fields = "url: \"\(request.resource)\""
        switch request.kind {
        case .read, .fetch: break
        case .write: fields += ", write: true"
        case .pushDiscovery, .push:
            let patterns = covering.flatMap(\.push).joined(separator: " or ")
            lack = patterns.isEmpty ? "no rule allows a push" : "a push may update only \(patterns)"
            let wanted = branches.count > 1 ? JSONValue(encoding: branches) : .string(branches.first ?? "BRANCH")
            fields += ", push: \(wanted.json)"
        }
        let similar = self.rules.first { $0.url == request.resource + ".git" || $0.url + ".git" == request.resource }
        if let similar { lack += ", but there is a rule for \(similar.url)" }
        throw Refusal("\(lack); the tool's network would need the rule {\(fields)}")
    }
}
