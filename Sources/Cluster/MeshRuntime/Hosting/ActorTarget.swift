internal import MeshAPI
internal import MeshPlacement

/// What runs at a path.
enum ActorTarget: Sendable {
    case builtIn(BuiltIn)
    /// An actor below `/meshnode/{name}/`.
    case installed(HandlerKind)
    case defined(AppliedDefinition, ActorDefinition)

    var name: String {
        switch self {
        case .builtIn(let builtIn): builtIn.name
        case .installed(let kind): "meshnode/\(kind.name)"
        case .defined(_, let definition): definition.name
        }
    }
}
