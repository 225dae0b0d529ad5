package import MeshAPI
internal import MeshPlacement

extension MeshClient {
    /// The further names of served models, each with the name of its model. A model's own name is never an alias.
    package var modelAliases: [String: String] {
        let models = self.definitions(ofKind: "Model").sorted { $0.name < $1.name }
        var aliases: [String: String] = [:]
        for model in models {
            guard case .named(_, let spec) = model.handler, spec.contains("aliases".utf8) else { continue }
            for alias in (try? JSON.decode(JSONValue.self, from: spec))?["spec"]?["aliases"]?.array ?? [] {
                aliases[alias.text] = aliases[alias.text] ?? ActorDefinition.name(inKey: model.name)
            }
        }
        for model in models { aliases[ActorDefinition.name(inKey: model.name)] = nil }
        return aliases
    }

    /// The name of the model that has this alias. Any other name stays as it is.
    package func model(withAlias name: String) -> String {
        self.definition(named: "model/" + name) == nil ? self.modelAliases[name] ?? name : name
    }
}
