internal import Logging

/// A line that a worker has written, with the level and the run or the turn that it names.
///
/// The SDKs begin a line with `<LEVEL> `, `<LEVEL RUN> ` or `<LEVEL PATH MESSAGE METHOD> `, where the method may be
/// missing. Other loggers name the level first, or after the time, and a turn with fields such as `path=/carts/ann`.
struct OutputLine {
    /// A mark has a path of up to 512 bytes.
    private static let markMax = 768
    private static let turnKeys = ["path", "message_id", "method"]

    private(set) var text: String
    private(set) var level = Logger.Level.info
    private(set) var metadata: Logger.Metadata = [:]

    init(_ line: String) {
        self.text = line
        if line.hasPrefix("<"), let end = line.prefix(Self.markMax).firstIndex(of: ">"),
            case let words = line[..<end].dropFirst().split(separator: " "),
            1...2 ~= words.count || 3...4 ~= words.count && words[1].hasPrefix("/"),
            let level = Logger.Level(rawValue: String(words[0])), line[end...].hasPrefix("> ")
        {
            self.text = String(line[end...].dropFirst(2))
            self.level = level
            for (key, word) in zip(words.count == 2 ? ["run"] : Self.turnKeys, words.dropFirst()) {
                self.metadata[key] = .string(String(word))
            }
            return
        }
        self.metadata = Self.turn(in: line)
        let words = line.prefix(64).split { " :[]|-".contains($0) }
        guard let index = words.firstIndex(where: { $0.first?.isNumber == false }) else { return }
        // A time has at least three numbers. Without one, a sentence may begin with the word "error".
        guard index >= 3 || index == 0 && words[0].allSatisfy(\.isUppercase) else { return }
        let name = words[index].lowercased()
        self.level = Logger.Level(rawValue: name == "warn" ? "warning" : name) ?? .info
    }

    private static func turn(in line: String) -> Logger.Metadata {
        let words = line.split(separator: " ")
        var fields: Logger.Metadata = [:]
        for key in self.turnKeys {
            let word = words.first { $0.hasPrefix(key + "=") }
            fields[key] = word.map { .string(String($0.dropFirst(key.count + 1))) }
        }
        return fields["message_id"] != nil && fields["path"]?.description.hasPrefix("/") == true ? fields : [:]
    }
}
