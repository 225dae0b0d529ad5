internal import MeshAPI

/// Puts what a Slack message has besides its `text` into words for a model.
enum SlackContent {
    /// The elements of these stand in one line.
    private static let runsOfText: [JSONValue?] = ["rich_text_section", "rich_text_preformatted", "rich_text_quote"]

    static func unescaped(_ text: String) -> String {
        text.replacing(exactly: "&lt;", with: "<").replacing(exactly: "&gt;", with: ">").replacing(
            exactly: "&amp;", with: "&")
    }

    /// Its tables, forwarded messages and other attachments, and a note for each file.
    static func attached(to message: JSONValue) -> [String] {
        let tables = self.list(message["blocks"]).filter { $0["type"] == "table" }.map(self.text)
        let files = self.list(message["files"]).map {
            "[The file \($0["name"]?.text ?? "without a name") is attached in Slack, and cannot be read here.]"
        }
        return (tables + self.list(message["attachments"]).map(self.attachment) + files).filter { !$0.isEmpty }
    }

    private static func attachment(_ attachment: JSONValue) -> String {
        let isForwarded = attachment["is_share"] == true || attachment["is_msg_unfurl"] == true
        // The preview of a link is nothing that the person has sent, and the text has the link.
        guard isForwarded || attachment["from_url"] ?? attachment["original_url"] == nil else { return "" }
        let content = self.content(of: attachment)
        guard isForwarded else { return content }
        let author = attachment["author_name"]?.string ?? attachment["author_id"]?.string.map { "<@\($0)>" }
        let quoted = content.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).map { "> \($0)" }
        return (["[Forwarded message\(author.map { " from \($0)" } ?? "")]"] + quoted).joined(separator: "\n")
    }

    private static func content(of attachment: JSONValue) -> String {
        let text = self.unescaped(attachment.string(at: "text"))
        let headings = ["pretext", "title"].map { self.unescaped(attachment.string(at: $0)) }
        let fields = self.list(attachment["fields"]).map {
            self.unescaped("\($0.string(at: "title")): \($0.string(at: "value"))")
        }
        var parts = headings + [text] + fields
        for message in self.list(attachment["message_blocks"]).compactMap({ $0["message"] }) + [attachment] {
            // `text` repeats the rich text, but an app's other blocks may say more than its `text`.
            let blocks = self.list(message["blocks"]).filter {
                $0["type"] != "table" && ($0["type"] != "rich_text" || text.isEmpty)
            }
            parts += (blocks.map(self.text) + self.attached(to: message)).filter { !parts.contains($0) }
        }
        parts.removeAll(where: \.isEmpty)
        return parts.isEmpty ? self.unescaped(attachment.string(at: "fallback")) : parts.joined(separator: "\n")
    }

    /// Of a block, one of its elements, or a cell.
    private static func text(of element: JSONValue) -> String {
        switch element.string(at: "type") {
        case "table": return self.table(self.list(element["rows"]))
        case "user": return "<@\(element.string(at: "user_id"))>"
        case "channel": return "<#\(element.string(at: "channel_id"))>"
        case "usergroup": return "<!subteam^\(element.string(at: "usergroup_id"))>"
        case "broadcast": return "@" + element.string(at: "range")
        case "emoji": return ":\(element.string(at: "name")):"
        case "date": return (element["fallback"] ?? element["timestamp"])?.text ?? ""
        case "mrkdwn": return self.unescaped(element.string(at: "text"))
        case "link":
            let url = element.string(at: "url")
            return element["text"]?.string.map { $0 == url ? url : "\($0) (\(url))" } ?? url
        default:
            if let text = element["text"]?.string { return text }
            let inner = [element["text"]].compactMap(\.self) + self.list(element["fields"])
            let parts = (inner + self.list(element["elements"])).map(self.text).filter { !$0.isEmpty }
            guard !parts.isEmpty else { return element["value"]?.text ?? "" }
            return parts.joined(separator: self.runsOfText.contains(element["type"]) ? "" : "\n")
        }
    }

    /// In Markdown, which needs the first row as a header.
    private static func table(_ rows: [JSONValue]) -> String {
        var cells = rows.map { row in
            self.list(row).map { cell in
                self.text(of: cell).replacing(exactly: "|", with: "\\|").split(whereSeparator: \.isNewline)
                    .joined(separator: "<br>")
            }
        }
        guard let header = cells.first else { return "" }
        cells.insert(header.map { _ in "---" }, at: 1)
        return cells.map { "| " + $0.joined(separator: " | ") + " |" }.joined(separator: "\n")
    }

    private static func list(_ value: JSONValue?) -> [JSONValue] { value?.array ?? [] }
}
