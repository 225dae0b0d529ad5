internal import MeshAPI
internal import MeshJournal

/// What the sandboxes of a run and of its children have sent, for `runs show`.
enum NetworkText {
    static func fields(of run: RunView, children: [String: RunView], below prefix: String = "") -> [(String, String?)] {
        var fields = [(String, String?)]()
        var reads = [String: Int]()
        for step in run.steps {
            let key = prefix + step.key
            fields += (step.writes ?? []).map { ("write", "\(key): \($0.text)") }
            fields += (step.network?.refusals ?? []).map { ("refused", "\(key): \($0)") }
            reads.merge(step.network?.reads ?? [:], uniquingKeysWith: +)
            guard let child = step.child.flatMap({ children[$0] }) else { continue }
            fields += Self.fields(of: child, children: children, below: key + "/")
        }
        let owner = prefix.isEmpty ? "" : "\(prefix.dropLast()): "
        for (host, count) in reads.sorted(by: { $0.key < $1.key }) {
            fields.append(("read", "\(owner)\(counted(count, "request")) to \(host)"))
        }
        return fields
    }
}
