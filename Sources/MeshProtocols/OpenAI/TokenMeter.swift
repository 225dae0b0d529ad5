internal import MeshAPI
internal import MeshSupport

/// Counts the tokens of one request to a served model: as the engine reports them, or else by estimate.
struct TokenMeter {
    private struct Report: Decodable {
        struct Usage: Decodable {
            var total: Int

            private enum CodingKeys: String, CodingKey { case total = "total_tokens" }
        }

        var usage: Usage
    }

    private static let bytesPerToken = 4

    private var reported: Int?
    private var estimate: Int

    init(request: [UInt8]) { self.estimate = request.count / Self.bytesPerToken }

    var tokens: Int { self.reported ?? self.estimate }

    mutating func add(response: [UInt8]) {
        self.reported = try? JSON.decode(Report.self, from: response).usage.total
        self.estimate += response.count / Self.bytesPerToken
    }

    /// Takes whole events. Engines send about one for each token.
    mutating func add(events: ArraySlice<UInt8>) {
        var parser = EventParser(bytesMax: events.count)
        for event in (try? parser.feed(events)) ?? [] {
            self.estimate += 1
            if let report = try? JSON.decode(Report.self, from: event.data) {
                self.reported = report.usage.total
            }
        }
    }
}
