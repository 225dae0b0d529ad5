internal import MeshCore
public import MeshPlacement

/// A fact about the whole mesh. Each is a hidden definition, so every node has it in memory, from its start or its join.
public enum MeshMark: String, Sendable {
    /// Exists from `restore` until `resume`.
    case paused = "mesh/paused"
    /// When the newest backup that was stored was taken.
    case backup = "mesh/backup"

    public static let kind = "MeshMark"

    public func definition(at time: WallMilliseconds) throws -> ActorDefinition {
        ActorDefinition(
            name: self.rawValue, path: try PathPattern("/meshnode/" + self.rawValue),
            handler: .named(kind: Self.kind, spec: Array(String(time).utf8)), source: "")
    }
}

extension MeshClient {
    /// No timer fires, no run executes and no handler takes a turn. Reads and changes work.
    public var isPaused: Bool { self.isDurable && self.definition(named: MeshMark.paused.rawValue) != nil }

    public func time(of mark: MeshMark) -> WallMilliseconds? {
        guard case .named(_, let spec)? = self.definition(named: mark.rawValue)?.handler else { return nil }
        return WallMilliseconds(String(decoding: spec, as: UTF8.self))
    }
}
