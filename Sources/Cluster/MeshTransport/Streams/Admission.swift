public import MeshCore

/// Decides which nodes may have a stream with this one, once their keys are proven.
public protocol Admission: Sendable {
    func admits(_ node: NodeID, boot: Boot) -> Bool
    /// A stream that is open to such a node is closed.
    func isEvicted(_ node: NodeID) -> Bool
}

extension Admission {
    public func isEvicted(_ node: NodeID) -> Bool { false }
}

/// Everyone with a valid token is admitted by the node it joins.
public struct OpenAdmission: Admission {
    public init() {}
    public func admits(_ node: NodeID, boot: Boot) -> Bool { true }
}
