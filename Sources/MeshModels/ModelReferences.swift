/// What models need besides their definition, so that `apply` can say what is missing.
public struct ModelReferences: Sendable {
    /// The names of the models that the mesh must serve.
    public var served: [String]
    public var keys: [APIKey.Source]
}

extension ModelSpec {
    public var references: ModelReferences {
        let all = self.standard.candidates + self.roles.values.flatMap(\.candidates)
        return ModelReferences(
            served: all.filter { $0.endpoint == nil }.map(\.model), keys: all.compactMap(\.keySource))
    }
}

extension EmbeddingSpec {
    public var references: ModelReferences {
        ModelReferences(served: self.endpoint == nil ? [self.model] : [], keys: self.keySource.map { [$0] } ?? [])
    }
}
