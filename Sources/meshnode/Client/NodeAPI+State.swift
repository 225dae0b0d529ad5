internal import MeshAPI
internal import MeshClient
internal import MeshCore

extension NodeAPI {
    struct RecordPage {
        var json: [UInt8]
        /// JSON objects, as the node wrote them.
        var records: [[UInt8]]
        var next: String?
        var version: UInt64?
    }

    private static let erasuresAtOnce = 8

    /// All pages as one.
    func actors(prefix: String, isOnlyStuck: Bool = false) async throws -> ActorsView {
        var all = ActorsView(actors: [], missing: [], leaderless: 0)
        repeat {
            let parameters = query(["prefix": prefix, "after": all.next, "stuck": isOnlyStuck ? "true" : nil])
            let page = try await self.decoded(ActorsView.self, "/v1/actors" + parameters, timeout: .seconds(60)).value
            all.actors += page.actors
            all.missing = Set(all.missing + page.missing).sorted()
            all.leaderless = max(all.leaderless, page.leaderless)
            all.next = page.next
        } while all.next != nil
        return all
    }

    func storedActors(prefix: String) async throws -> [StoredActorsView.Actor] {
        var (actors, after): ([StoredActorsView.Actor], String?) = ([], nil)
        repeat {
            let page = try await self.decoded(
                StoredActorsView.self, "/v1/state" + query(["prefix": prefix, "after": after]), timeout: .seconds(60)
            ).value
            actors += page.actors
            after = page.next
        } while after != nil
        return actors
    }

    func records(of path: String, after: String?) async throws -> RecordPage {
        try await self.page("records", at: "/v1/state" + path + query(["after": after]))
    }

    func tables(of path: String) async throws -> [String] {
        try await self.decoded([String: [String]].self, "/v1/tables" + path).value["tables"] ?? []
    }

    func rows(of path: String, table: String, after: String?, limit: Int) async throws -> RecordPage {
        try await self.page(
            "rows", at: "/v1/tables" + path + query(["table": table, "after": after, "limit": String(limit)]))
    }

    private func page(_ name: String, at target: String) async throws -> RecordPage {
        let json = try await self.request("GET", target).body
        guard let members = jsonMembers(of: json), let list = members[name].map({ Array(json[$0]) }),
            let records = jsonElements(of: list)
        else { throw CommandFailure("this version cannot read the response from \(self.address.description)") }
        return RecordPage(
            json: json, records: records.map { Array(list[$0]) },
            next: members["next"].flatMap { try? JSON.decode(String.self, from: json[$0]) },
            version: members["version"].flatMap { try? JSON.decode(UInt64.self, from: json[$0]) })
    }

    func erase(_ paths: [String]) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (index, path) in paths.enumerated() {
                if index >= Self.erasuresAtOnce { try await group.next() }
                group.addTask { _ = try await self.request("DELETE", "/v1/state" + path, timeout: .seconds(150)) }
            }
            try await group.waitForAll()
        }
    }
}
