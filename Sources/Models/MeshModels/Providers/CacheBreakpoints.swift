internal import MeshAPI
internal import MeshRuns

/// The marks on a request's messages at which OpenAI stores a prefix in its prompt cache.
///
/// From GPT-5.6 on, it stores only these prefixes and the whole request. It takes three marks beside that.
struct CacheBreakpoints {
    /// The field of a marked part, and the parameter that gives its value.
    static let field = "prompt_cache_breakpoint"
    static let standard: JSONValue = ["mode": "explicit"]
    /// The prices of a write, as multiples of the price of input.
    private static let writePrices = (standard: 1.25, forTwelveHours: 2.5)

    private let value: JSONValue
    private var indices: Set<Int> = []

    /// Marks the system prompt, which other runs share, and the history that the session's next turn repeats.
    init(in messages: [ChatMessage], parameters: [String: JSONValue]) {
        self.value = parameters[Self.field] ?? .null
        guard self.value != .null else { return }
        let endOfPrompt = messages.prefix { $0.role == .system }.count - 1
        for end in [endOfPrompt] + messages.endsOfHistory {
            // A mark on the model's own message has no effect.
            let index = messages.prefix(end + 1).lastIndex { $0.role != .assistant && !$0.content.isEmpty }
            if let index { self.indices.insert(index) }
        }
    }

    /// The JSON of the message at this index, with a mark on its last part if it gets one.
    func marking(_ json: JSONValue, at index: Int, textType: String) -> JSONValue {
        guard self.indices.contains(index), var message = json.object else { return json }
        let key = message["output"] == nil ? "content" : "output"
        var parts = message[key]?.array ?? [["type": .string(textType), "text": message[key] ?? ""]]
        guard var last = parts.popLast()?.object else { return json }
        last[Self.field] = self.value
        message[key] = .array(parts + [.object(last)])
        return .object(message)
    }

    static func writeRate(with parameters: [String: JSONValue]) -> Double {
        let lifetimes = [parameters["prompt_cache_options"]?["ttl"], parameters[Self.field]?["ttl"]]
        return lifetimes.contains("12h") ? Self.writePrices.forTwelveHours : Self.writePrices.standard
    }

    /// Nil if the name has no version of GPT, as that of a deployment may not.
    static func areTaken(byModel name: String) -> Bool? {
        let name = name.lowercased()
        guard let start = name.firstRange(of: "gpt-")?.upperBound else { return nil }
        let words = name[start...].split(omittingEmptySubsequences: false) { $0 == "." || $0 == "-" }
        guard let major = words.first.flatMap({ Int($0.prefix(while: \.isNumber)) }) else { return nil }
        // Azure writes 3.5 as 35. A longer number after the major version is a date.
        if major >= 35 { return major >= 56 }
        let minor = words.dropFirst().first.flatMap { $0.count <= 2 ? Int($0) : nil } ?? 0
        return (major, minor) >= (5, 6)
    }
}

extension [ChatMessage] {
    /// The next turn repeats only what precedes a recalled message, so that needs a cache entry of its own.
    ///
    /// The previous turn's end is among them too, because providers look for an entry only 20 places back from a mark.
    var endsOfHistory: [Int] {
        guard let recalled = self.lastIndex(where: \.isRecalled) else { return [] }
        return [recalled - 1, (self[..<recalled].lastIndex { $0.role == .user } ?? 0) - 1]
    }
}
