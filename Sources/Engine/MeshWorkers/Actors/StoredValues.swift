internal import MeshAPI

/// An actor's state or the rows of one of its tables, as the stored code and the next code declare them.
struct StoredValues {
    /// Nil for the state.
    let table: String?
    /// Whether the next code has a migration for them. Nil if its SDK does not say.
    let migrates: Bool?
    private let old: JSONValue?
    private let new: JSONValue?

    /// The state, and then each table of the next code.
    static func all(from stored: ActorContract?, to next: ActorContract) -> [StoredValues] {
        let state = StoredValues(table: nil, migrates: next.migrates, old: stored?.stateSchema, new: next.stateSchema)
        let tables = (next.tables ?? []).map { table in
            let old = stored?.tables?.first { $0.name == table.name }
            return StoredValues(
                table: table.name, migrates: table.migrates == true, old: old?.schema, new: table.schema)
        }
        return [state] + tables
    }

    /// Nil unless both declare a schema.
    var change: StateSchemaChange? {
        guard let old = self.old, let new = self.new else { return nil }
        return StateSchemaChange(from: old, to: new, isRow: self.table != nil)
    }

    /// A field that is renamed with an alias needs no migration, but older code does not find its value.
    var renamesField: Bool {
        guard let old = self.old, let new = self.new else { return false }
        let back = StateSchemaChange(from: new, to: old)
        return back.dropped != nil && back.added != nil
    }
}
