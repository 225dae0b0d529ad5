internal import MeshAPI
package import MeshEngine
package import MeshRuns

/// What one copy of the mesh's data is made of, before compression.
package struct DiskReport: Codable, Sendable {
    package struct Row: Codable, Sendable {
        package var kind: DiskScan.Kind
        /// An agent, a RAG pipeline or a type of actors.
        @Nullable package var name: String?
        @Nullable package var namespace: String?
        package var count: Int
        package var bytes: Int
    }

    /// The largest first.
    package var rows: [Row]
    /// The runs and sessions that are in no row: those whose record has no size, and small ones that are still open.
    package var unmeasured: Int

    package init(of engine: Engine) async throws {
        var round = try await Self.scan(engine, ofActors: false)
        if engine.mesh.supports(.currentFormats) {
            round.sums.merge(try await Self.scan(engine, ofActors: true).sums) { $1 }
        }
        self.unmeasured = round.unmeasured
        self.rows = round.sums.map { owner, sum in
            Row(kind: owner.kind, name: owner.name, namespace: owner.namespace, count: sum.count, bytes: sum.bytes)
        }
        self.rows.sort { ($1.bytes, $0.name ?? "") < ($0.bytes, $1.name ?? "") }
    }

    private static func scan(_ engine: Engine, ofActors: Bool) async throws -> DiskScan.Round {
        var round = try await engine.gather(DiskScan(after: nil, ofActors: ofActors))
        while !round.cursors.isEmpty {
            let scan = DiskScan(after: round, ofActors: ofActors)
            round.cursors = [:]
            round = scan.merge([round, try await engine.gather(scan)])
        }
        return round
    }
}
