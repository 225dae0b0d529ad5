internal import MeshAPI

/// What a server says about an error, in any of the usual shapes.
struct ServerError {
    /// Only this much of a body is searched for known words.
    private static let searchedLengthMax = 4_096
    /// With these, an error is about the request's content, and may quote it.
    static let quotingStatuses: Set<UInt> = [400, 404, 413, 415, 422]

    /// Short, and without the key.
    let message: String
    /// The HTTP status that the body names or implies.
    let status: UInt?
    /// Its code and its type, in lower case.
    let codes: [String]
    /// The request's field that is at fault, if the server names it apart from the message.
    private let parameter: String?
    /// In lower case.
    private let body: String

    init(body: [UInt8], key: APIKey?) {
        let text = String(decoding: body, as: UTF8.self)
        let json = try? JSON.decode(JSONValue.self, from: text.utf8)
        let error = (json?.array?.first ?? json).map { $0["error"] ?? $0 }
        let message = error.map { ($0["message"] ?? $0["detail"] ?? $0).text } ?? text
        self.message = excerpt(of: message.utf8, hiding: key)
        let labels = [error?["details"]?["error_code"]] + ["code", "status_code", "status", "type"].map { error?[$0] }
        self.codes = labels.compactMap { $0?.text.lowercased() }
        self.status = self.codes.compactMap { UInt($0) ?? Wording.statuses[$0] }.first { (400..<600).contains($0) }
        self.parameter = error?["param"]?.string
        self.body = text.prefix(Self.searchedLengthMax).lowercased()
    }

    var isContextLength: Bool { self.mentions(anyOf: Wording.contextOverflow) }
    var isFiltered: Bool { self.mentions(anyOf: Wording.filteredPrompt) }
    var isInvalidCall: Bool { self.mentions(anyOf: Wording.invalidCall) }
    var isUnknownModel: Bool { self.mentions(anyOf: Wording.unknownModel) }
    /// The request alone has more tokens than a rate limit allows.
    var exceedsRate: Bool { self.mentions("request too large") && self.mentions("tokens per") }
    /// The same request would fail again, whatever the status says.
    var isAboutRequest: Bool { self.isContextLength || self.isFiltered || self.isInvalidCall }

    /// Whether it says that the model cannot take the request's files.
    func refusesFiles(status: UInt) -> Bool {
        let words = Set(
            self.body.split { !$0.isLetter }.map { $0.hasSuffix("s") ? $0.dropLast() : $0 }.map(String.init))
        let isAboutMedia = !words.isDisjoint(with: Wording.media) || self.mentions(anyOf: Wording.textContent)
        guard [400, 415, 422].contains(status) else { return isAboutMedia && self.mentions(anyOf: Wording.lacking) }
        return isAboutMedia || !words.isDisjoint(with: Wording.files)
    }

    /// With `refusesFiles`: the model takes no files at all, as opposed to a certain one.
    var takesNoFiles: Bool {
        let message = self.message.lowercased()
        let words = message.split { !$0.isLetter }
        let blamesFile = Wording.badFile.contains { phrase in
            phrase.contains(" ") ? message.contains(phrase) : words.contains { $0.hasPrefix(phrase) }
        }
        return self.mentions(anyOf: Wording.noFiles) && !blamesFile
    }

    /// The names and numbers of the field at fault and of the message, among which a path into the request may be.
    var pathWords: [String] {
        "\(self.parameter ?? "") \(self.message)".split { !$0.isLetter && !$0.isNumber && $0 != "_" }.map(String.init)
    }

    func mentions(_ word: String) -> Bool { self.body.contains(word) }
    func mentions(anyOf phrases: [String]) -> Bool { phrases.contains(where: self.mentions) }

    var numbers: [Int] { self.message.split { !$0.isNumber }.compactMap { Int($0) } }

    /// The limit that an overflow states.
    var tokensMax: Int? {
        // The message has no JSON escapes, and the body has the other fields.
        let text = self.message.lowercased() + "\n" + self.body
        let stated = Wording.tokenLimits.compactMap { phrase in
            text.firstRange(of: phrase).flatMap { Self.tokens(text[$0.upperBound...].drop(while: " :(".contains)) }
        }
        return stated.first ?? self.inputTokensPerMinute
    }

    /// The number in Anthropic's `… rate limit for your organization of 20,000 input tokens per minute`.
    var inputTokensPerMinute: Int? {
        self.body.firstRange(of: " input tokens per minute")
            .flatMap { self.body[..<$0.lowerBound].split(separator: " ").last }.flatMap(Self.tokens)
    }

    /// The number at the start of a text, unless it has a unit, as in `128k`.
    private static func tokens(_ text: Substring) -> Int? {
        let word = text.prefix { $0.isNumber || $0.isLetter || $0 == "," }
        return Int(word.filter { $0 != "," }).flatMap { ContextWindow.plausibleTokens ~= $0 ? $0 : nil }
    }

    /// The parameters that the error calls unsupported, in its order. It may write `top_p` as `topP`.
    func unsupported(among names: [String]) -> [String] {
        guard self.mentions(anyOf: Wording.unsupported) else { return [] }
        func plain(_ name: some StringProtocol) -> String { name.lowercased().filter { $0 != "_" && $0 != "." } }
        let words = self.message.split { !$0.isLetter && $0 != "_" }.map(plain)
        return ([plain(self.parameter ?? "")] + words).compactMap { word in names.first { plain($0) == word } }
    }

    /// The wait that the body asks for: `"retryDelay": "5s"`, `try again in 1m2.5s` or `retry after 26 seconds`.
    var retryAfter: Duration? {
        Wording.waits.compactMap { phrase in
            self.body.firstRange(of: phrase).flatMap { Self.duration(self.body[$0.upperBound...].prefix(40)) }
        }.max()
    }

    /// An error about a request's content may quote it, so its words name no wait.
    func retryAfter(at status: UInt) -> Duration? {
        Self.quotingStatuses.contains(status) ? nil : self.retryAfter
    }

    /// Reads the numbers and units at the start of a text. A number without a unit counts seconds.
    static func duration(_ text: Substring) -> Duration? {
        var rest = text.drop { "\": ".contains($0) }
        var seconds: Double?
        while case let digits = rest.prefix(while: { $0.isNumber || $0 == "." }), let number = Double(digits) {
            rest = rest.dropFirst(digits.count).drop { $0 == " " }
            let unit = rest.prefix(while: \.isLetter)
            rest = rest.dropFirst(unit.count)
            let scales: [(prefix: String, seconds: Double)] = [
                ("ms", 0.001), ("milli", 0.001), ("m", 60), ("h", 3_600), ("d", 86_400),
            ]
            seconds = (seconds ?? 0) + number * (scales.first { unit.hasPrefix($0.prefix) }?.seconds ?? 1)
        }
        return seconds.map { .milliseconds(Int((min($0, 1e9) * 1000).rounded())) }
    }
}
