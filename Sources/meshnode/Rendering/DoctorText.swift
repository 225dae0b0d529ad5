public import MeshAPI

/// What `doctor` prints for people: the findings, worst first, each with its fix below.
public enum DoctorText {
    public static func text(_ view: DoctorView, color: Bool) -> String {
        var lines = [self.summary(view, color: color)]
        for finding in view.findings {
            let style: Style =
                switch finding.severity {
                case .problem: .bad
                case .warning: .warning
                case .fine: .good
                }
            let mark = style.applied(to: pad(finding.severity.rawValue, to: 8), color: color)
            lines.append(
                "\(mark) \(pad(finding.check, to: 9))\(printable(finding.place)): \(printable(finding.what))")
            if !finding.fix.isEmpty { lines.append("                  fix: \(printable(finding.fix))") }
        }
        return lines.joined(separator: "\n")
    }

    private static func summary(_ view: DoctorView, color: Bool) -> String {
        let problems = view.count(.problem)
        let warnings = view.count(.warning)
        let style: Style = problems > 0 ? .bad : warnings > 0 ? .warning : .good
        let counts = "\(counted(problems, "problem")), \(counted(warnings, "warning"))"
        let how = view.running ? "" : "; no daemon is running, so only the machine was checked"
        return "\(printable(view.node)): " + style.applied(to: counts, color: color) + how
    }
}

private func pad(_ text: String, to width: Int) -> String {
    text + String(repeating: " ", count: max(1, width - text.count))
}
