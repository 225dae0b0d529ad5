internal import MeshAPI
internal import MeshRuns

/// Reads the log of a job of GitHub Actions, whose lines begin with their time.
enum JobLog {
    private static let linesMax = 100
    private static let lineLengthMax = 500
    private static let bytesMax = 8_000

    /// The lines up to the error of the failed step. The runner's cleanup follows that, and explains nothing.
    ///
    /// - Parameter stepEnd: when that step ended, in seconds since 1970.
    static func excerpt(of log: String, stepEnd: Int?) -> String {
        let lines = log.split(whereSeparator: \.isNewline).map(Self.parts)
        let errors = lines.indices.filter { lines[$0].text.hasPrefix("##[error]") }
        let ofStep = errors.last { index in
            guard let stepEnd, let time = JSONValue.string(lines[index].time + "Z").forgeTime else { return false }
            // A step's time has whole seconds.
            return time <= stepEnd + 1
        }
        let end = (ofStep ?? errors.last).map { $0 + 1 } ?? lines.count
        var bytes = 0
        let fitting = lines[..<end].suffix(Self.linesMax).map { Self.plain($0.text) }.reversed().prefix {
            bytes += $0.utf8.count + 1
            return bytes <= Self.bytesMax
        }
        return fitting.reversed().joined(separator: "\n")
    }

    /// A line begins like `2026-01-04T14:32:14.5612144Z `, and the first may have a byte order mark before that.
    private static func parts(of line: Substring) -> (time: String, text: Substring) {
        let line = line.drop { $0 == "\u{FEFF}" }
        let stamp = line.prefix { "0123456789-:.TZ".contains($0) }
        guard stamp.count >= 20, stamp.last == "Z" else { return ("", line) }
        return (String(stamp.prefix(19)), line[stamp.endIndex...].dropFirst())
    }

    /// It lacks a terminal's colors, and the characters that a page does not show.
    private static func plain(_ line: Substring) -> String {
        var text = String.UnicodeScalarView()
        var rest = line.unicodeScalars[...]
        while let scalar = rest.popFirst() {
            if scalar == "\u{1B}", rest.first == "[" {
                rest = rest.dropFirst().drop { (0x20..<0x40).contains($0.value) }.dropFirst()
            } else if !VisibleText.hides(scalar) {
                text.append(scalar)
            }
        }
        return String(text).clipped(to: Self.lineLengthMax)
    }
}
