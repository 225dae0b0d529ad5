internal import MeshAPI
internal import MeshSandbox
internal import MeshWorkspaces

/// What the model is told of a sandboxed call whose changes are kept.
struct SandboxAnswer {
    /// How much `run_code` shows of the start and of the end of a long output.
    static let shownBytes = 24 << 10
    private static let namesMax = 20

    let result: SandboxCall.Result
    /// Nil if the result has all of the output.
    var saved: SavedOutput?
    var notes: [String]

    /// For an `exec` tool, whose result is its output alone unless that is too long.
    var textOfProgram: String {
        guard let saved = self.saved else {
            return ToolLimits.text(of: self.result.output.dropLast(self.result.output.last == 0x0A ? 1 : 0))
        }
        return ToolLimits.text(of: saved.start) + "\n[\(saved.note)]"
    }

    /// A traceback is at the end, so a long output loses its middle.
    var textOfCode: String {
        var output = self.result.output
        if let saved = self.saved {
            let cut = saved.count - 2 * Self.shownBytes
            let gap = Array("\n[truncated: \(cut) bytes are left out]\n".utf8)
            output = saved.start
            if cut > 0 { output = Array(output.prefix(Self.shownBytes)) + gap + saved.end.suffix(Self.shownBytes) }
        }
        if output.last == 0x0A { output.removeLast() }
        let hasFailed = self.result.status != 0 && self.result.limit == nil
        var notes = hasFailed ? ["exit status \(self.result.status)"] : []
        notes += self.notes
        if let saved = self.saved { notes.append(saved.note) }
        let lines = (output.isEmpty ? [] : [ToolLimits.text(of: output)]) + notes.map { "[\($0)]" }
        return lines.isEmpty ? "[no output]" : lines.joined(separator: "\n")
    }

    /// Says what to do if the program has failed to rename a directory of an overlay.
    mutating func explainRenames(in layer: BaseLayer?) {
        guard let layer, case let text = String(decoding: self.result.output.suffix(8 << 10), as: UTF8.self),
            text.contains("ross-device link")
        else { return }
        let names = layer.roots.prefix(Self.namesMax).map(\.text).joined(separator: ", ")
        self.notes.append(
            "these directories are overlays: \(names). The directories in and above them can be renamed only with mv, "
                + "which copies them")
    }

    /// Names the written files. Those that git ignores are only counted, unless `git` is nil.
    mutating func note(written: [WorkPath], leavingOut git: GitIgnore?) async throws {
        let files = written.filter { !$0.isOfGit && !$0.isSavedOutput }
        var names = [String]()
        for path in files where try await git?.ignores(path) != true { names.append(path.text) }
        var parts = [String]()
        if !names.isEmpty {
            let more = names.count > Self.namesMax ? " and \(names.count - Self.namesMax) more" : ""
            parts.append(names.prefix(Self.namesMax).joined(separator: ", ") + more)
        }
        if case let count = files.count - names.count, count > 0 {
            parts.append("\(count) \(count == 1 ? "file" : "files") that git ignores, which include_ignored would name")
        }
        if !parts.isEmpty { self.notes.insert("written: " + parts.joined(separator: "; "), at: 0) }
    }
}
