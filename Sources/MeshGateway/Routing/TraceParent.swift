internal import HTTPTypes

extension RoutedRequest {
    /// The W3C `traceparent` header as version 00, or an empty string if the header is missing or invalid.
    var trace: String { self.headers[.traceParent].map { Self.trace(in: $0) } ?? "" }

    static func trace(in header: String) -> String {
        let fields = header.split(separator: "-", maxSplits: 4, omittingEmptySubsequences: false)
        let known = fields.prefix(4)
        guard known.map(\.utf8.count) == [2, 32, 16, 2],
            known.joined().allSatisfy({ "0123456789abcdef".contains($0) }), fields[0] != "ff",
            // Only later versions may have more fields.
            fields.count == 4 || fields[0] != "00",
            fields[1...2].allSatisfy({ id in id.contains { $0 != "0" } })
        else { return "" }
        return "00-" + fields[1...3].joined(separator: "-")
    }
}
