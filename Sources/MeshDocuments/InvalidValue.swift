/// What is wrong with one value; whoever knows where the value stood adds the place.
public struct InvalidValue: Error, Sendable, CustomStringConvertible {
    public var description: String

    public init(_ description: String) { self.description = description }
}
