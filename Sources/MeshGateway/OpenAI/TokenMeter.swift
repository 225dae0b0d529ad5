internal import MeshAPI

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
        for line in events.split(separator: UInt8(ascii: "\n")) where line.starts(with: "data:".utf8) {
            self.estimate += 1
            if let report = try? JSON.decode(Report.self, from: line.dropFirst(5)) {
                self.reported = report.usage.total
            }
        }
    }
}
