internal import MeshAPI

/// The deletes and puts of one turn whose values have the same `id` or contents, and that are not yet paired as moves.
struct RowMoves: Sendable {
    /// A row that the turn has read and deleted.
    struct Removed: Sendable {
        var key: ExactJSON
        var source: TurnRows.Source
        /// The value without its unknown keys.
        var known: ExactJSON
        var hasUnknownKeys: Bool

        /// A struct has no identity, so it is recognized like an element of an array: by its `id`, or by its contents.
        func isOrigin(of value: ExactJSON) -> Bool {
            if let id = RowMoves.id(of: self.known) { return id.isIdentical(to: value["id"]) }
            return self.known.fingerprint == value.fingerprint
        }
    }

    var removed: [Removed] = []
    /// The keys of new rows, by their JSON. The turn may have overwritten or deleted such a row since.
    var added: [[UInt8]: ExactJSON] = [:]

    static func id(of value: ExactJSON) -> ExactJSON? { value["id"].flatMap { $0 == .null ? .none : .some($0) } }
}
