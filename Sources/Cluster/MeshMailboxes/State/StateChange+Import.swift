extension StateChange {
    /// An actor that is imported in several turns has a value under this key from the first of them until the last.
    /// It is not activated meanwhile. The key is not UTF-8, so no handler can write it, and it sorts after all others.
    public static let unfinishedImportKey: [UInt8] = [0xF5]
}
