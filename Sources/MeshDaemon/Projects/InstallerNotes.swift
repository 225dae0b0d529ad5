internal import MeshGateway

/// What the nodes' installers have said of a version, with the nodes that have said it.
struct InstallerNotes {
    private static let missingPackageSigns = ["No module named", "Cannot find package", "Cannot find module"]

    private var nodes: [String: [String]] = [:]

    init(_ answers: [ReleaseSurvey.Answer]) {
        for answer in answers {
            for note in Set(answer.notes ?? []) { self.nodes[note, default: []].append(answer.node) }
        }
    }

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
        if progress.lines.contains(where: { line in Self.missingPackageSigns.contains { line.contains($0) } }) {
            result.lines.append(
                "A node installs only the dependencies that the project lists, without those for development. Add the "
                    + "package to requirements.txt, or to the dependencies of pyproject.toml or package.json.")
        }
        return result
    }
}
