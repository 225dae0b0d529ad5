internal import MeshAPI
internal import MeshSupport

/// Counts the tokens of one request to a served model: as the engine reports them, or else by estimate.
struct TokenMeter {
    /// Where the APIs put their counts. llama.cpp also has `timings` in a stream without usage.
    private struct Report: Decodable {
        struct Inner: Decodable { var usage: JSONValue? }

        var usage: JSONValue?
        var timings: JSONValue?
        var message: Inner?
    }

    private static let bytesPerToken = 4
    /// An image or a recording in base64 counts as so many bytes, whatever its size.
    private static let encodedFileBytes = 2_048

    private let request: [UInt8]
    private var reportedIn: Int?
    private var reportedOut: Int?
    private var estimatedOut = 0

    /// `request` is its JSON, and empty for a form.
    init(request: [UInt8]) { self.request = request }

    var usage: Usage {
        Usage(
            tokensIn: self.reportedIn ?? Self.textBytes(in: self.request) / Self.bytesPerToken,
            tokensOut: self.reportedOut ?? self.estimatedOut)
    }

    mutating func add(response: [UInt8]) {
        self.read(response)
        // The usage of embeddings and of reranking has no output.
        if self.reportedIn == nil { self.estimatedOut += response.count / Self.bytesPerToken }
    }

    /// Takes whole events. Engines send about one for each token.
    mutating func add(events: ArraySlice<UInt8>) {
        var parser = EventParser(bytesMax: events.count)
        for event in (try? parser.feed(events)) ?? [] {
            self.estimatedOut += 1
            self.read(event.data)
        }
    }

    private mutating func read(_ json: some Collection<UInt8>) {
        guard let report = try? JSON.decode(Report.self, from: Array(json)) else { return }
        func sum(_ names: [String], in counts: JSONValue?) -> Int? {
            let found = names.compactMap { counts?[$0]?.integer.map { min(max(0, $0), 1 << 32) } }
            return found.isEmpty ? nil : found.reduce(0, +)
        }
        let usage = report.usage ?? report.message?.usage
        let output = sum(["completion_tokens"], in: usage) ?? sum(["output_tokens"], in: usage)
        let input =
            sum(["prompt_tokens"], in: usage)
            ?? sum(["input_tokens", "cache_read_input_tokens", "cache_creation_input_tokens"], in: usage)
            ?? sum(["total_tokens"], in: usage).map { max(0, $0 - (output ?? 0)) }
        self.reportedIn = input ?? self.reportedIn ?? sum(["prompt_n", "cache_n"], in: report.timings)
        // Anthropic's first event counts the output so far, which a stream that is abandoned has since exceeded.
        guard report.message?.usage == nil else { return }
        self.reportedOut = output ?? sum(["predicted_n"], in: report.timings) ?? self.reportedOut
    }

    private static func textBytes(in json: [UInt8]) -> Int {
        var count = 0
        var run = 0
        var last = UInt8(0)
        for byte in json {
            // Many clients escape all that is not ASCII, and Chinese has no spaces.
            let isEscape = exchange(&last, with: byte) == UInt8(ascii: "\\") && byte == UInt8(ascii: "u")
            let isBase64 = byte > 0x2A && byte < 0x7B && byte != UInt8(ascii: ",") && !isEscape
            run = isBase64 ? run + 1 : 0
            if run <= Self.encodedFileBytes { count += 1 }
        }
        return count
    }
}
