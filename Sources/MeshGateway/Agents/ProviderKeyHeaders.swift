internal import HTTPTypes
internal import MeshAgents
internal import MeshCore
internal import MeshModels

extension RoutedRequest {
    /// The caller's own key for a model provider, under our header names or Astromesh's.
    func providerKey() throws(MeshError) -> ProviderKey? {
        func header(_ suffix: String) -> String? {
            ["Meshnode-", "X-Astromesh-"].compactMap { HTTPField.Name($0 + suffix).flatMap { self.headers[$0] } }.first
        }
        switch (header("Provider-Name"), header("Provider-Key")) {
        case (nil, nil): return nil
        case (let provider?, let secret?): return try ProviderKey(provider: provider, secret: secret)
        default: throw MeshError(.invalidArgument, "Meshnode-Provider-Name and Meshnode-Provider-Key go together")
        }
    }
}
