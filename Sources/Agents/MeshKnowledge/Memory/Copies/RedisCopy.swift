internal import MeshAPI

/// A session's copy as two lists of Redis.
struct RedisCopy: Sendable {
    private static let rowsPerRead = 16

    private let lists: [(key: String, rows: [JSONValue])]

    init(_ copy: SessionCopy, prefix: String) {
        // An owner may have colons. The session comes last, so it needs no escapes.
        let owner = copy.owner.replacing("%", with: "%25").replacing(":", with: "%3A")
        self.lists = [("messages", copy.messages), ("episodes", copy.episodes)].map { kind, rows in
            ([prefix, kind, copy.agent, owner, copy.session].joined(separator: ":"), rows)
        }
    }

    func update(_ connection: inout RedisConnection) async throws {
        var commands: [[String]] = []
        for (key, rows) in self.lists {
            let length = try await Self.length(of: key, &connection)
            let kept = try await Self.keptCount(of: rows.prefix(length), in: key, &connection)
            if kept == 0 {
                commands.append(["DEL", key])
            } else if kept < length {
                commands.append(["LTRIM", key, "0", String(kept - 1)])
            }
            if kept < rows.count { commands.append(["RPUSH", key] + rows[kept...].map(\.json)) }
        }
        guard !commands.isEmpty else { return }
        try await connection.execute([["MULTI"]] + commands + [["EXEC"]])
    }

    /// Zero also if the user may not read the key, whose rows are then all replaced.
    private static func length(of key: String, _ connection: inout RedisConnection) async throws -> Int {
        guard case .integer(let length)? = try await connection.query("LLEN", key).first else { return 0 }
        return max(0, length)
    }

    /// Searches from the end. A row has its position and its run, so the rows before one that is right are right too.
    private static func keptCount(of rows: ArraySlice<JSONValue>, in key: String, _ connection: inout RedisConnection)
        async throws -> Int
    {
        var end = rows.count
        while end > 0 {
            // After an ordinary turn, the last row is right.
            let start = max(0, end - (end == rows.count ? 1 : Self.rowsPerRead))
            let stored = try await connection.query("LRANGE", key, String(start), String(end - 1))
            if case .error? = stored.first { return 0 }
            let same = zip(start..<end, stored).filter { index, value in value == .text(Array(rows[index].json.utf8)) }
            if let last = same.last { return last.0 + 1 }
            end = start
        }
        return 0
    }
}
