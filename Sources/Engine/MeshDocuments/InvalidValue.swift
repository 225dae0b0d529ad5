internal import MeshAPI

/// What is wrong with one value. The caller adds its position.
public struct InvalidValue: Error, Sendable, CustomStringConvertible {
    public var description: String

    public init(_ description: String) { self.description = printable(description) }
}
