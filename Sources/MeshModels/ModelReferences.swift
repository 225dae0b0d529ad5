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

extension ModelSpec {
    /// How messages name the models that have no price.
    package var unpriced: [String] { Self.unpriced(in: [self.standard] + self.roles.values) }

    /// Those of them that `cost_optimized` compares with other models.
    package var unpricedInCostOrder: [String] {
        let groups = [self.standard] + self.roles.values
        return Self.unpriced(in: groups.filter { $0.strategy == .costOptimized && $0.candidates.count > 1 })
    }

    private static func unpriced(in groups: [ModelGroup]) -> [String] {
        let models = groups.flatMap(\.candidates).filter { !$0.price.isGiven }
        return Set(models.map { "the \($0.providerName) model '\($0.model.prefix(128))'" }).sorted()
    }
}
