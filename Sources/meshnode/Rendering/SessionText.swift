internal import FoundationEssentials
internal import MeshAPI
internal import MeshRuns

/// Sessions, for people.
enum SessionText {
    private static let toolTextMax = 200

    static func list(_ sessions: [JSONValue]) -> String {
        let hasOwners = sessions.contains { $0["owner"]?.string != nil }
        var table = Table(
            [.flexible("AGENT", min: 8), .left("SESSION")] + (hasOwners ? [.left("OWNER")] : []) + [
                Table.Column.flexible("USER", min: 4).dispensable(1), .right("EXCHANGES"), .right("OPEN"),
                .right("IDLE"), .flexible("TITLE", min: 12),
            ])
        let format = Date.ISO8601FormatStyle(includingFractionalSeconds: true)
        for session in sessions {
            func cell(_ name: String) -> String { session[name].flatMap { $0 == .null ? nil : $0.text } ?? "-" }
            let idle = (try? format.parse(cell("updated"))).map { max(0, Date.now.timeIntervalSince($0)) }
            let names = ["agent", "session"] + (hasOwners ? ["owner"] : []) + ["user", "exchanges", "open"]
            table.add(names.map(cell) + [idle.map(Human.duration) ?? "-", cell("title")])
        }
        return table.text(width: Terminal.width, color: Terminal.hasColor)
    }

    static func details(_ session: JSONValue) -> String {
        var lines = ["agent", "session", "title", "user", "running"].compactMap { name in
            session[name]?.string.map { name + String(repeating: " ", count: 9 - name.count) + printable($0) }
        }
        for message in session["messages"]?.array ?? [] {
            let role = message["role"]?.text ?? ""
            let content = message["content"]?.text ?? ""
            let facts = [
                message["id"]?.string.map { "[\($0)]" }, role, message["name"]?.string, message["time"]?.string,
                role == "user" ? message["run"]?.string.map { "run \($0)" } : nil,
            ]
            let parts =
                [role == "tool" ? content.clipped(to: Self.toolTextMax) : content]
                + (message["files"]?.array ?? []).map { "file \($0["name"]?.text ?? "")" }
                + (message["tool_calls"]?.array ?? []).map { "calls " + Self.call($0) }
            lines += ["", printable(facts.compactMap(\.self).joined(separator: " "))]
            lines += parts.filter { !$0.isEmpty }.map { "  " + printableText($0).replacing("\n", with: "\n  ") }
        }
        return lines.joined(separator: "\n")
    }

    static func summary(ofRewind rewind: JSONValue) -> String {
        let calls = (rewind["tool_calls"]?.array ?? []).map { "  " + Self.call($0) }
        let removed = counted(rewind["messages"]?.integer ?? 0, "message")
        let lines = ["Removed \(removed). Files: \(rewind["files"]?.text ?? "unchanged")."]
        return
            (lines + (calls.isEmpty ? [] : ["Effects of these tool calls outside the workspace are not undone:"])
            + calls).map { printable($0) }
            .joined(separator: "\n")
    }

    private static func call(_ call: JSONValue) -> String {
        "\(call["name"]?.text ?? "") \((call["arguments"]?.text ?? "").clipped(to: Self.toolTextMax))"
    }
}
