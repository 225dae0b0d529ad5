internal import MeshAPI
internal import MeshActors

/// The rows of one table during one turn. A read sees all earlier turns, and this turn's own writes.
public struct TableRows<Key: TableKey, Value: Codable & Sendable>: Sendable {
    /// One row of a table.
    public typealias Row = (key: Key, value: Value)

    private static var listBytesMax: Int { 16 << 20 }

    let table: ActorTable<Key, Value>
    let isDeclared: Bool
    let turn: TurnRows

    /// Writes a row, in place of any with this key.
    ///
    /// A row that this turn has read keeps the fields that `Value` does not know, and the mark of a newer version.
    /// Delete it first to drop them. They also move with the value of a row that the turn reads and deletes, if it is put
    /// under a key that the turn has not read, and is unchanged or has the same `id`.
    public func put(_ key: Key, _ value: Value) throws {
        let key = try self.json(of: key)
        let json = try ExactJSON(value, as: "a row of '\(self.table.name)'")
        try self.write(json, at: key)
    }

    /// Deletes a row, if there is one with this key.
    public func delete(_ key: Key) throws {
        let key = try self.json(of: key)
        let removed = self.readRow(at: key)
        self.turn.write(key, nil, in: self.table.name)
        guard let removed else { return }
        // The turn may have put the value before it deleted the row.
        let copies = self.turn.withMoves(of: removed.known, in: self.table.name) { moves in
            moves.removed.append(removed)
            var copies: [(key: ExactJSON, value: ExactJSON)] = []
            for key in moves.added.values {
                guard let value = self.turn.written(key, in: self.table.name)?["value"], removed.isOrigin(of: value),
                    self.turn.origin(of: key, in: self.table.name) == nil
                else { continue }
                copies.append((key, value))
                if copies.count > 1 { break }
            }
            return copies
        }
        if copies.count == 1 { try self.write(copies[0].value, at: copies[0].key) }
        if copies.count > 1, removed.hasUnknownKeys { throw self.doubt(about: key) }
    }

    /// The value of a row, or nil if there is none with this key.
    public func get(_ key: Key) async throws -> Value? {
        let key = try self.json(of: key)
        if let row = self.turn.written(key, in: self.table.name) {
            return row["delete"] == nil ? try self.value(of: row) : .none
        }
        let answer = try await self.turn.read(["table": .string(self.table.name), "key": key])
        return try answer.frame["rows"]?.array?.first.map(self.value)
    }

    /// Rows in the order of their keys.
    ///
    /// - Parameters:
    ///   - after: only greater keys. It may be the leading parts of a ``KeyPair``, which excludes all keys with them.
    ///   - before: only smaller keys, in the same way.
    ///   - prefix: only keys whose first part begins with this text.
    ///   - leading: only keys that have these whole leading parts.
    ///   - reverse: begins at the greatest key.
    ///   - limit: the most rows to return. Rows of more than 16 MiB together throw `too_large`.
    public func list(
        after: (any TableKey)? = nil, before: (any TableKey)? = nil, prefix: String? = nil,
        leading: (any TableKey)? = nil, reverse: Bool = false, limit: Int? = nil
    ) async throws -> [Row] {
        try self.check()
        guard prefix == nil || leading == nil else { throw self.mistake("give either prefix or leading") }
        guard limit ?? 0 >= 0 else {
            throw ActorRefusal(AgentError.Code.invalidInput.rawValue, "the limit of a list is negative")
        }
        var range = Frame()
        range["after"] = try after.map { try self.json(of: $0) }
        range["before"] = try before.map { try self.json(of: $0) }
        range["prefix"] = try prefix.map { try self.parts(of: $0)[0] } ?? leading.map { .array(try self.parts(of: $0)) }
        range["reverse"] = reverse ? true : nil
        let pending = ExactJSON.array(self.turn.writes(in: self.table.name))
        var (rows, bytes) = ([Row](), 0)
        while rows.count < limit ?? .max {
            range["limit"] = limit.map { .integer($0 - rows.count) }
            let answer = try await self.turn.read(
                ["table": .string(self.table.name), "list": .object(range), "pending": pending])
            bytes += answer.byteCount
            guard bytes <= Self.listBytesMax else {
                throw AgentError(
                    .tooLarge, "a list of '\(self.table.name)' has more than 16 MiB", hint: "give it a smaller limit")
            }
            let page = answer.frame["rows"]?.array ?? []
            for row in page { rows.append((try self.key(of: row), try self.value(of: row))) }
            guard answer.frame["more"] == true, let last = page.last else { break }
            range[reverse ? "before" : "after"] = last["key"]
        }
        return rows
    }

    private func check() throws(ActorError) {
        try self.turn.lifetime.check(at: self.turn.path)
        guard self.isDeclared else { throw self.mistake("add the table '\(self.table.name)' to the actor's tables") }
    }

    private func json(of key: any TableKey) throws -> ExactJSON {
        let parts = try self.parts(of: key)
        return Key.partKinds.count == 1 ? parts[0] : .array(parts)
    }

    private func parts(of key: any TableKey) throws -> [ExactJSON] {
        try self.check()
        let parts = key.parts
        guard !parts.isEmpty, Key.partKinds.starts(with: parts.map(\.kind)) else {
            throw self.mistake("no key of the table '\(self.table.name)' begins with a \(type(of: key))")
        }
        return try TableKeyPart.json(of: parts, in: self.table.name)
    }

    private func key(of row: ExactJSON) throws(AgentError) -> Key {
        guard let key = Key(parts: TableKeyPart.parts(of: row["key"] ?? .null)) else {
            throw AgentError(
                "invalid_state", "the key of \(self.name(of: row)) is not a \(Key.self)",
                hint: "give a table with other keys another name")
        }
        return key
    }

    /// A row follows the rules of a state's version.
    func value(of row: ExactJSON) throws -> Value {
        var json = row["value"] ?? .null
        let found = row["version"]?.string
        do { try self.turn.newerVersions.check(version: found, of: self.name(of: row), own: self.turn.version) } catch {
            throw self.turn.link.postponing(error)
        }
        let isNewer = self.turn.newerVersions.all.contains(found ?? "")
        if let migrate = self.table.migrate, found ?? "" != self.turn.version, !isNewer {
            do { json = try json.migrated { try migrate(&$0, found) } } catch {
                let known = error as? AgentError
                throw AgentError(
                    "invalid_state", "migrate has failed for \(self.name(of: row)): \(known?.message ?? "\(error)")",
                    hint: known?.hint ?? "correct the table's migrate")
            }
        }
        let origin = TurnRows.Source(value: json, newerVersion: isNewer ? found : nil)
        let key = row["key"] ?? .null
        // A new row that the turn reads back may still turn out to have moved there.
        if self.turn.written(key, in: self.table.name) == nil || self.turn.origin(of: key, in: self.table.name) != nil {
            self.turn.setOrigin(origin, of: key, in: self.table.name)
        }
        do { return try convert(json, code: .invalidValue, as: self.name(of: row)) } catch {
            throw AgentError("invalid_state", error.message, hint: "convert it in the table's migrate")
        }
    }

    private func write(_ json: ExactJSON, at key: ExactJSON) throws {
        let name = self.table.name
        // A row that the turn has read under this key takes precedence.
        if json.object != nil || json.array != nil, self.turn.origin(of: key, in: name) == nil {
            let source = try self.turn.withMoves(of: json, in: name) { moves in
                let source = try self.takeSource(of: json, at: key, from: &moves.removed)
                moves.added[JSON.encode(key)] = source == nil ? .some(key) : .none
                return source
            }
            if let source { self.turn.setOrigin(source, of: key, in: name) }
        }
        self.turn.write(key, try self.withUnknownKeys(json, at: key), in: name)
    }

    /// The origin of a value that comes from a deleted row. A value that takes no unknown keys along is its own origin,
    /// so that it cannot later pass for the move of an equal row.
    private func takeSource(of json: ExactJSON, at key: ExactJSON, from rows: inout [RowMoves.Removed]) throws
        -> TurnRows.Source?
    {
        let own = TurnRows.Source(value: json)
        if let index = rows.firstIndex(where: { $0.key.isIdentical(to: key) && $0.isOrigin(of: json) }) {
            rows.remove(at: index)
            return own
        }
        guard rows.contains(where: \.hasUnknownKeys) else {
            guard let index = rows.lastIndex(where: { $0.isOrigin(of: json) }) else { return nil }
            rows.remove(at: index)
            return own
        }
        // Several rows may have the same `id`, and then their contents decide.
        let candidates = rows.indices.filter { rows[$0].isOrigin(of: json) }
        let unchanged = candidates.filter { rows[$0].known.isIdentical(to: json) }
        let matches = unchanged.isEmpty || RowMoves.id(of: json) == nil ? candidates : unchanged
        guard let first = matches.first else { return nil }
        if let foreign = matches.first(where: { rows[$0].hasUnknownKeys }),
            !matches.allSatisfy({ rows[$0].source.value.isIdentical(to: rows[foreign].source.value) })
        {
            throw self.doubt(about: rows[foreign].key)
        }
        let row = rows.remove(at: first)
        return row.hasUnknownKeys ? row.source : own
    }

    /// Nil unless the turn has read the row, and it is an object or an array.
    private func readRow(at key: ExactJSON) -> RowMoves.Removed? {
        guard let source = self.turn.origin(of: key, in: self.table.name),
            source.value.object != nil || source.value.array != nil, let known = self.known(of: source.value)
        else { return nil }
        return RowMoves.Removed(
            key: key, source: source, known: known, hasUnknownKeys: source.value.hasKeys(beyond: known))
    }

    private func doubt(about key: ExactJSON) -> AgentError {
        AgentError(
            "invalid_state",
            "\(self.name(of: ["key": key])) has fields that this code does not know, and its value cannot be told "
                + "from another that the turn moves",
            hint: "deploy the code that has stored them, delete each row just before you put it, or give values an 'id'"
        )
    }

    private func withUnknownKeys(_ written: ExactJSON, at key: ExactJSON) throws -> ExactJSON {
        guard let stored = self.turn.origin(of: key, in: self.table.name)?.value, let read = self.known(of: stored),
            stored.fingerprint != read.fingerprint
        else { return written }
        let whole = try stored.updated(from: read, to: written, at: "\(self.table.name)[\(key.json)]")
        // A key that changes what the type reads is a field's former name.
        return self.known(of: whole)?.fingerprint == written.fingerprint ? whole : written
    }

    /// What this code encodes after it has decoded the JSON. Nil if that does not fit.
    private func known(of json: ExactJSON) -> ExactJSON? {
        do {
            let value: Value = try convert(json, code: .invalidValue, as: "a row")
            return try ExactJSON(value, as: "a row")
        } catch { return nil }
    }

    private func name(of row: ExactJSON) -> String {
        "the row \(row["key"]?.json ?? "") in '\(self.table.name)' of \(self.turn.path)"
    }

    private func mistake(_ message: String) -> ActorError {
        ActorError(.invalidArgument, path: self.turn.path, message)
    }
}
