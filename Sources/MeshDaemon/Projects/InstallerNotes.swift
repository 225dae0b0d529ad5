internal import MeshGateway

/// What the nodes' installers have said of a version, with the nodes that have said it.
struct InstallerNotes {
    private var nodes: [String: [String]] = [:]
    private let pythonList: String?

    init(_ answers: [ReleaseSurvey.Answer]) {
        self.pythonList = answers.compactMap(\.pythonList).first
        for answer in answers {
            for note in Set(answer.notes ?? []) { self.nodes[note, default: []].append(answer.node) }
        }
    }

    var hasMismatch: Bool { self.nodes.keys.contains { $0.hasPrefix(Installation.mismatch) } }

    /// A failure has no warnings, so it gets them as lines.
    func added(to progress: SwitchProgress) -> SwitchProgress {
        guard progress.state != .waiting else { return progress }
        var result = progress
        result.lines = []
        for (note, nodes) in self.nodes.sorted(by: { $0.key < $1.key }) {
            let line = nodes.joined(separator: ", ") + ": " + note.trimmingPrefix(Installation.warning)
            let isWarning = note.hasPrefix(Installation.warning) && progress.state != .failed
            if isWarning { result.warnings.append(line) } else { result.lines.append(line) }
        }
        result.lines += progress.lines
        if let fix = progress.lines.compactMap(self.fixOfMissingPackage).first {
            result.lines.append(
                "A node installs only the dependencies that the project lists, without those for development. " + fix)
        }
        return result
    }

    private func fixOfMissingPackage(in line: String) -> String? {
        if line.contains("Cannot find package") || line.contains("Cannot find module") {
            return "Add the package to the dependencies of package.json."
        }
        guard line.contains("No module named") else { return nil }
        return switch self.pythonList {
        case "uv.lock": "Add the package with 'uv add'."
        case "poetry.lock": "Add the package with 'poetry add'."
        case "pyproject.toml": "Add the package to the dependencies of pyproject.toml."
        case "requirements.txt": "Add the package to requirements.txt."
        default: "Add the package to requirements.txt, or to the dependencies of pyproject.toml."
        }
    }
}
