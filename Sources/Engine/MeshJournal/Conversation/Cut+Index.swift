internal import MeshAPI
internal import MeshRuns

// The index of a cut. When it is full, other calls leave it, but an effect only gets a shorter line, and at last is counted.
extension Cut {
    /// Effects may take this many times the room of the index, up to `effectBytesMax`.
    private static let effectRoom = 3
    private static let effectBytesMax = 16_000

    /// Adds lines to the index, and makes room by shortening or removing the oldest.
    package mutating func list(_ lines: [Line], bytesMax: Int) {
        for line in lines where line.skill == nil || !self.index.contains(where: { $0.skill == line.skill }) {
            self.index.append(line)
        }
        var excess = self.indexBytes - bytesMax
        let count = self.index.count
        self.index = self.index.filter { line in
            guard excess > 0, line.skill == nil, line.isEffect != true else { return true }
            excess -= line.bytes
            return false
        }
        self.unlisted += count - self.index.count
        self.shortenEffects(toFit: min(Self.effectBytesMax, Self.effectRoom * bytesMax))
    }

    private var indexBytes: Int { self.index.reduce(0) { $0 + $1.bytes } }

    /// The newest effect keeps its line in any case. Pushes and unknown outcomes give way only after all others.
    private mutating func shortenEffects(toFit bytesMax: Int) {
        var excess = self.indexBytes - bytesMax
        let older = self.index.indices.filter { self.index[$0].isEffect == true }.dropLast()
        guard excess > 0 else { return }
        let plain = older.filter { EffectRank(of: self.index[$0].text) == .other }
        var tallies: [String: Int] = [:]
        var counted = Set<Int>()
        for group in [plain, older.filter { !plain.contains($0) }] {
            for position in group where excess > 0 {
                excess -= self.index[position].bytes - self.index[position].brief.bytes
                self.index[position] = self.index[position].brief
            }
            for position in group where excess > 0 {
                guard let (tool, count) = self.index[position].tally else { continue }
                if tallies[tool] == nil { excess += Line(counting: count, of: tool).bytes }
                tallies[tool, default: 0] += count
                excess -= self.index[position].bytes
                counted.insert(position)
            }
        }
        self.index =
            tallies.sorted { $0.key < $1.key }.map { Line(counting: $0.value, of: $0.key) }
            + self.index.indices.filter { !counted.contains($0) }.map { self.index[$0] }
    }
}

// A call's line is `- NAME ARGUMENTS -> RESULT`, also in the note of a rewind.
extension Cut.Line {
    private static let arrow = " -> "
    private static let tallyEnd = " earlier call(s) that may have taken effect"
    private static let briefResultBytes = 24

    fileprivate init(counting count: Int, of tool: String) {
        self.init(text: "- \(tool) \(count)\(Self.tallyEnd)", isEffect: true)
    }

    var bytes: Int { self.text.utf8.count + 1 }

    /// The name and the arguments.
    package var call: Substring {
        self.text[..<(self.text.firstRange(of: Self.arrow)?.lowerBound ?? self.text.endIndex)]
    }

    var withoutResult: Cut.Line { self.replacingResult { _ in "(left out)" } }

    /// The skill's instructions no longer come with the request.
    var unloaded: Cut.Line {
        var line = self.replacingResult { _ in "(no longer loaded; load it again if you need it)" }
        line.skill = nil
        return line
    }

    fileprivate var brief: Cut.Line {
        self.replacingResult { result in
            let short = result.start(bytes: Self.briefResultBytes) + "…"
            return short.utf8.count < result.utf8.count ? short : result
        }
    }

    /// The tool, and for how many of its calls the line stands. Nil if the line names none.
    fileprivate var tally: (tool: String, count: Int)? {
        let words = self.text.split(separator: " ", maxSplits: 3)
        guard words.count > 2 else { return nil }
        if self.text.contains(Self.arrow) { return (String(words[1]), 1) }
        return self.text.hasSuffix(Self.tallyEnd) ? Int(words[2]).map { (String(words[1]), $0) } : nil
    }

    private func replacingResult(_ change: (String) -> String) -> Cut.Line {
        guard let arrow = self.text.firstRange(of: Self.arrow) else { return self }
        var line = self
        line.text = self.text[..<arrow.upperBound] + change(String(self.text[arrow.upperBound...]))
        return line
    }
}

extension String {
    private static let effectBytes = (start: 400, end: 200)

    /// What is kept of an effect's result. The account of what a sub-agent has done is at one of its ends.
    var abridgedEffect: String {
        let count = self.utf8.count
        guard count > Self.effectBytes.start + Self.effectBytes.end else { return self }
        let short =
            self.start(bytes: Self.effectBytes.start) + " … "
            + self.slice(bytes: count - Self.effectBytes.end..<count)
        guard let writes = [NetworkWrite].note(in: self), !short.contains(writes) else { return short }
        return writes + " … " + self.slice(bytes: count - Self.effectBytes.end..<count)
    }
}
