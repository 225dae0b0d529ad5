internal import MeshAPI
internal import MeshModels

/// A PostgreSQL table with the columns `id`, `embedding`, `content` and `metadata`.
struct PgvectorStore: ExternalVectorStore {
    private static let timeout = Duration.seconds(30)

    let database: PostgresDatabase
    /// Has only letters, digits, `_` and `-`.
    let table: String

    func upsert(_ points: [VectorPoint], using http: OutboundClient) async throws {
        let rows = points.map { point -> JSONValue in
            [
                "id": .string(point.id), "embedding": point.vector.json, "content": .string(point.content),
                "metadata": .object(point.metadata),
            ]
        }
        let insert = SQLStatement(
            """
            INSERT INTO "\(self.table)" (id, embedding, content, metadata)
            SELECT id, embedding::vector, content, metadata
            FROM jsonb_to_recordset($1::jsonb) AS point(id text, embedding text, content text, metadata jsonb)
            ON CONFLICT (id) DO UPDATE
            SET embedding = excluded.embedding, content = excluded.content, metadata = excluded.metadata
            """, [.array(rows)])
        guard try await self.run([insert]) == nil else { return }
        let table = """
            CREATE TABLE IF NOT EXISTS "\(self.table)"
            (id text PRIMARY KEY, embedding vector(\(points[0].vector.count)), content text, metadata jsonb)
            """
        // IF NOT EXISTS alone fails when two writers create the table at once.
        let creation = [
            "SELECT pg_advisory_xact_lock(hashtext('meshnode'))", "CREATE EXTENSION IF NOT EXISTS vector", table,
        ]
        _ = try await self.run(creation.map { SQLStatement($0) } + [insert])
    }

    func remove(matching filter: [String: JSONValue], keeping version: String?, using http: OutboundClient) async throws
    {
        let text = """
            DELETE FROM "\(self.table)" WHERE metadata @> $1::jsonb AND metadata ->> '\(VectorPoint.versionKey)' <> $2
            """
        _ = try await self.run([
            SQLStatement(text, [.object(filter), .string(version ?? "")])
        ])
    }

    func search(_ vector: [Float], matching filter: [String: JSONValue], limit: Int, using http: OutboundClient)
        async throws
        -> [Passage]
    {
        let text = """
            SELECT id, content, metadata, 1 - (embedding <=> $1::vector) FROM "\(self.table)"
            WHERE coalesce(metadata, '{}') @> $2::jsonb ORDER BY embedding <=> $1::vector LIMIT \(limit)
            """
        let result = try await self.run([
            SQLStatement(text, [vector.json, .object(filter)])
        ])
        return (result?.rows ?? []).map {
            Passage(
                id: $0[0].text, content: $0[1].string ?? "", score: $0[3].double ?? 0,
                metadata: $0[2].object?.dictionary ?? [:])
        }
    }

    func metadata(ofChunk chunk: Int, matching filter: [String: JSONValue], using http: OutboundClient) async throws
        -> [JSONValue]
    {
        let text = """
            SELECT id, metadata FROM "\(self.table)" WHERE metadata @> $1::jsonb AND id::text > $2 ORDER BY id::text LIMIT 1000
            """
        let wanted = JSONValue.object(filter.merging(["chunk": .integer(chunk)]) { $1 })
        var found = [JSONValue]()
        var last = ""
        while let page = try await self.run([SQLStatement(text, [wanted, .string(last)])]), let row = page.rows.last {
            found += page.rows.map { $0[1] }
            last = row[0].text
        }
        return found
    }

    /// Nil if the table does not exist.
    private func run(_ statements: [SQLStatement]) async throws -> SQLResult? {
        do {
            return try await self.database.run(statements, readOnly: false, rowsMax: 1_000, timeout: Self.timeout)
        } catch let error as AgentError where error.details?["sqlstate"] == "42P01" {
            return nil
        }
    }
}
