/// What models need besides their definition, so that `apply` can say what is missing.
public struct ModelReferences: Sendable {
    /// The names of the models that the mesh must serve.
    public var served: [String]
    /// The variables and files of a node. Stored secrets are checked apart.
    public var keys: [APIKey.Source] = []
    package var programs: [ToolProgram] = []
    /// About the variables that headers name in vain.
    package var headerWarnings: [String] = []

    fileprivate init(served: [String], _ accesses: [ModelAccess]) {
        self.served = served
        for access in accesses {
            self.headerWarnings += access.headers.values.values.flatMap { VariableExpansion($0).warnings }
            switch access.credential {
            case .key(let source): self.keys.append(source)
            case .oauth(let client): self.keys.append(client.secret)
            case .command(let command): self.programs.append(command.program)
            case nil: break
            }
        }
        self.keys.removeAll { $0.reference != nil }
    }
}

extension ModelSpec {
    public var references: ModelReferences {
        let all = self.standard.candidates + self.roles.values.flatMap(\.candidates)
        return ModelReferences(
            served: all.filter { $0.endpoint == nil }.map(\.model), all.map(\.access))
    }
}

extension EmbeddingSpec {
    public var references: ModelReferences {
        ModelReferences(served: self.endpoint == nil ? [self.model] : [], [self.access])
    }
}

extension RerankerSpec {
    package var references: ModelReferences {
        ModelReferences(served: self.endpoint == nil ? [self.model] : [], [self.access])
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
