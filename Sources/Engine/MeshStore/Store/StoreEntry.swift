internal import FoundationEssentials
public import MeshRuns

/// A key with its value, or the news of its deletion. This is a stored format, like `JournalEntry`.
public struct StoreEntry: Codable, Sendable {
    public var key: String
    public var revision: Int
    package var value: StoredBytes?
    /// Only in a `Volume`: who wrote it, and when, in milliseconds since 1970.
    package var writer: String?
    package var modified: UInt64?

    private enum CodingKeys: String, CodingKey { case key, revision, value, writer, modified }

    public var isDeleted: Bool { self.value == nil }
    /// The value, if it is small enough to be stored with the key. `Store.piece` reads any value.
    public var bytes: [UInt8]? { self.value?.data.map(Array.init) }

    public var view: EntryView {
        let content = self.bytes.map(Content.init)
        return EntryView(
            key: self.key, revision: self.revision, size: self.value?.size, text: content?.text, base64: content?.base64
        )
    }
}

/// An entry, as the API shows it. A deleted key has no size, and a large value has neither `text` nor `base64`.
public struct EntryView: Codable, Sendable {
    public var key: String
    public var revision: Int
    public var size: Int?
    public var text: String?
    public var base64: String?
}

public struct EntryList: Codable, Sendable {
    public var entries: [EntryView]
    /// The value of `from` for the next page; nil after the last one. A page may be short and still have a next one.
    @Nullable public var next: String?
}

/// Bytes for JSON: as text if they are UTF-8, and otherwise in Base64.
struct Content {
    var text: String?
    var base64: String?

    init(_ bytes: [UInt8]) {
        // JSON decoders differ on whether a string may contain NUL.
        self.text = bytes.contains(0) ? nil : String(validating: bytes, as: UTF8.self)
        self.base64 = self.text == nil ? Data(bytes).base64EncodedString() : nil
    }
}
