internal import FoundationEssentials
internal import Glibc
internal import MeshAPI

/// The messages that were typed in earlier chats: one JSON string on each line, readable only by the user.
struct HistoryFile {
    static let entriesMax = 1_000
    /// A longer message is not kept.
    private static let entryBytesMax = 64 << 10

    let path: String

    /// Nil without a home directory.
    init?(environment: [String: String]) {
        guard let state = stateDirectory(in: environment) else { return nil }
        self.path = state + "/chat-history"
    }

    /// Oldest first. Drops older entries from the file once it has twice as many as are used.
    func load() -> [String] {
        let all = [UInt8](FileManager.default.contents(atPath: self.path) ?? Data()).split(separator: 0x0A)
        let lines = all.suffix(Self.entriesMax)
        if all.count >= 2 * Self.entriesMax { _ = self.write(lines.flatMap { $0 + [0x0A] }, mode: O_TRUNC) }
        return lines.compactMap { try? JSON.decode(JSONValue.self, from: Array($0)).string }
    }

    /// Chats that are open at once all append. Returns false if the file cannot be written.
    func append(_ message: String) -> Bool {
        message.utf8.count > Self.entryBytesMax
            || self.write(JSON.encode(JSONValue.string(message)) + [0x0A], mode: O_APPEND)
    }

    private func write(_ bytes: [UInt8], mode: Int32) -> Bool {
        for slash in self.path.indices.dropFirst() where self.path[slash] == "/" {
            _ = unsafe mkdir(String(self.path[..<slash]), 0o700)
        }
        let descriptor = unsafe open(self.path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW | mode, 0o600)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return unsafe fchmod(descriptor, 0o600) == 0 && Glibc.write(descriptor, bytes, bytes.count) == bytes.count
    }
}
