internal import MeshAPI

/// A request to a model, in the form of any provider, and its answer, as text. Other values stay as they are.
enum ModelText {
    private static let conversationKeys = ["system", "instructions", "messages", "input"]

    /// Each message below its role, and then the other fields.
    static func request(_ value: JSONValue) -> JSONValue {
        guard let body = value.object, let messages = (body["messages"] ?? body["input"])?.array else { return value }
        var blocks = ["system", "instructions"].compactMap { name in body[name].map { self.block(name, self.text($0)) }
        }
        for message in messages {
            guard let members = message.object, let role = members["role"]?.string else {
                blocks.append(self.block(message["type"]?.string ?? "message", self.text(message)))
                continue
            }
            let rest = self.fields(of: members, without: ["role", "content"])
            let lines = [self.text(members["content"] ?? .null)] + rest
            blocks.append(self.block(role, lines.filter { !$0.isEmpty }.joined(separator: "\n")))
        }
        return .string((blocks + self.fields(of: body, without: self.conversationKeys)).joined(separator: "\n"))
    }

    static func answer(_ value: JSONValue) -> JSONValue {
        guard let calls = value["tool_calls"]?.array else { return value }
        var blocks = ["reasoning", "text"].compactMap { name -> String? in
            guard let text = value[name]?.string, !text.isEmpty else { return nil }
            return self.block(name, text)
        }
        for call in calls {
            blocks.append(self.block("call of " + (call["name"]?.text ?? ""), self.text(call["arguments"] ?? .null)))
        }
        return .string(blocks.joined(separator: "\n"))
    }

    private static func block(_ title: String, _ text: String) -> String {
        "[\(title)]\n  " + text.replacing("\n", with: "\n  ")
    }

    private static func fields(of members: JSONObject, without names: [String]) -> [String] {
        members.keys.sorted().filter { !names.contains($0) }.map { name in
            name + ": " + StepText.indented(members[name] ?? .null)
        }
    }

    /// A text, or a list of parts, of which those that are not text stay JSON.
    private static func text(_ content: JSONValue) -> String {
        if let parts = content.array { return parts.map(self.text).joined(separator: "\n") }
        if content["type"]?.string?.hasSuffix("text") == true, let text = content["text"]?.string { return text }
        return content == .null ? "" : content.string ?? StepText.indented(content)
    }
}
