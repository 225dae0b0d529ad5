internal import HTTPTypes
package import MeshCore
internal import MeshModels
package import MeshRuns

extension RoutedRequest {
    /// The W3C `traceparent` header as version 00, or an empty string if the header is missing or invalid.
    package var trace: String { self.headers[.traceParent].map { Self.trace(in: $0) } ?? "" }

    package static func trace(in header: String) -> String {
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

    /// The caller's own key for a model provider, under our header names or Astromesh's.
    package func providerKey() throws(MeshError) -> ProviderKey? {
        func header(_ suffix: String) -> String? {
            ["Meshnode-", "X-Astromesh-"].compactMap { HTTPField.Name($0 + suffix).flatMap { self.headers[$0] } }.first
        }
        switch (header("Provider-Name"), header("Provider-Key")) {
        case (nil, nil): return nil
        case (let provider?, let secret?): return try ProviderKey(provider: provider, secret: secret)
        default: throw MeshError(.invalidArgument, "Meshnode-Provider-Name and Meshnode-Provider-Key go together")
        }
    }

    package var lastEventID: String? { self.headers[.lastEventID].flatMap { $0.isEmpty ? nil : $0 } }
}
