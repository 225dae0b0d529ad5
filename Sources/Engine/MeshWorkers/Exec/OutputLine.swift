internal import Logging

/// A line that a worker has written, with the level and the run that it names.
///
/// The SDKs begin a line with `<LEVEL> ` or `<LEVEL RUN> `. Other loggers name the level first, or after the time.
struct OutputLine {
    private(set) var text: String
    private(set) var level = Logger.Level.info
    private(set) var run: String?

    init(_ line: String) {
        self.text = line
        if line.hasPrefix("<"), let end = line.prefix(128).firstIndex(of: ">"),
            case let words = line[..<end].dropFirst().split(separator: " "), 1...2 ~= words.count,
            let level = Logger.Level(rawValue: String(words[0])), line[end...].hasPrefix("> ")
        {
            self.text = String(line[end...].dropFirst(2))
            self.level = level
            self.run = words.dropFirst().first.map(String.init)
            return
        }
        let words = line.prefix(64).split { " :[]|-".contains($0) }
        guard let index = words.firstIndex(where: { $0.first?.isNumber == false }) else { return }
        // A time has at least three numbers. Without one, a sentence may begin with the word "error".
        guard index >= 3 || index == 0 && words[0].allSatisfy(\.isUppercase) else { return }
        let name = words[index].lowercased()
        self.level = Logger.Level(rawValue: name == "warn" ? "warning" : name) ?? .info
    }
}
